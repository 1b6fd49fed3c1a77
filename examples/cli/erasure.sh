#!/bin/sh
# Erases patients from an encrypted, signed database: one with two subjects, one under a hold, and
# one who is in a backup. Run it in an empty directory, as the tests do.
set -eu

# cut-begin enable
kimberlite key new data.keys
kimberlite key new --signing clinic.example/db sign.key > sign.pub
export KIMBERLITE_ADDRESS='embedded:./clinic?allow_removal=true&key_file=data.keys&signing_key_file=sign.key'
# cut-end

# cut-begin data
kimberlite append visits '{"reason": "asthma"}' --create phi --subject patient/7 --quiet
kimberlite append visits '{"reason": "fracture"}' --subject patient/9 --quiet
kimberlite append visits '{"reason": "migraine"}' --subject patient/5 --quiet
kimberlite append labs '{"test": "spirometry"}' --create phi --subject lab/1042 --quiet
kimberlite sign --output before.checkpoint
origin=$(head -n 1 before.checkpoint)
# cut-end

# cut-begin preview
kimberlite erase --subject patient/7 --subject lab/1042 --reference request-81 --dry-run
# cut-end

# cut-begin erase
kimberlite erase --subject patient/7 --subject lab/1042 --reference request-81 --yes --now --receipt request-81.proof
# cut-end

# cut-begin status
kimberlite removals status request-81
# cut-end

# cut-begin statement
kimberlite removals statement request-81 --output request-81.statement
kimberlite verify --proof request-81.statement --public-key sign.pub --origin "$origin"
# cut-end

# cut-begin hold
kimberlite holds place case-12 --subject patient/9
kimberlite erase --subject patient/9 --reference request-82 --yes || echo "exit code $?"
# cut-end

# cut-begin release
kimberlite holds release case-12
kimberlite query --format csv "SELECT reference, blocker, stream, events FROM _erasures WHERE state = 'open'"
kimberlite removals resolve request-82 --erase-kept --yes
kimberlite removals statement request-82 --output request-82.statement
# cut-end

# cut-begin readers
kimberlite follow --reader warehouse --limit 4 > warehouse.txt
kimberlite erase --subject patient/5 --reference request-83 --dry-run
# cut-end

# cut-begin restore
kimberlite key new backup.keys
before=$(kimberlite backup ./offsite --key-file backup.keys | sed 's/.*position \([0-9]*\).*/\1/')
kimberlite erase --subject patient/5 --reference request-83 --yes > request-83.txt
kimberlite backup ./offsite --key-file backup.keys
kimberlite restore ./offsite ./restored --key-file backup.keys --at-position "$before"
kimberlite read visits --from 2 --address 'embedded:./restored?key_file=backup.keys'
# cut-end

# cut-begin verify
kimberlite verify --signed-checkpoint before.checkpoint --public-key sign.pub
# cut-end
