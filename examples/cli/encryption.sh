#!/bin/sh
# The commands in the encryption guide. The tests run them in an empty directory.

# cut-begin new
kimberlite key new data.keys
export KIMBERLITE_ADDRESS='embedded:./clinic?key_file=data.keys'
kimberlite append visits '{"patient": 7, "reason": "check-up"}' --create phi
# cut-end

kimberlite append visits '{"reason": "x-ray"}' --create phi --address embedded:./archive

# cut-begin existing
kimberlite key new archive.keys
echo plaintext >> archive.keys
kimberlite key convert ./archive --data-key-file archive.keys
kimberlite key status ./archive --data-key-file archive.keys
# cut-end

head -n 1 archive.keys > final.keys
kimberlite read visits --address 'embedded:./archive?key_file=final.keys'

# cut-begin rotate
kimberlite key new next.keys
cat data.keys >> next.keys
sync && mv next.keys data.keys
kimberlite key convert ./clinic --data-key-file data.keys
# cut-end

head -n 1 data.keys > final.keys
kimberlite read visits --address 'embedded:./clinic?key_file=final.keys'
