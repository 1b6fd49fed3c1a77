#!/bin/sh
# Erases one patient from an encrypted, signed database, and shows that a restore does not bring the
# patient back. Run it in an empty directory, as the tests do.
set -eu

kimberlite key new data.keys
kimberlite key new backup.keys
kimberlite key new --signing clinic.example/db sign.key > sign.pub
export KIMBERLITE_ADDRESS='embedded:./clinic?key_file=data.keys&signing_key_file=sign.key&allow_removal=true'

kimberlite import visits - --create phi --subject-from 'patient/{patient}' <<'END'
{"patient": 7, "reason": "asthma"}
{"patient": 9, "reason": "fracture"}
{"patient": 7, "reason": "asthma review"}
END
kimberlite sign --output before.checkpoint
before=$(kimberlite backup ./offsite --key-file backup.keys | sed 's/.*position \([0-9]*\).*/\1/')

# A legal hold protects the other patient.
kimberlite holds place case-12 --subject patient/9
kimberlite erase --subject patient/9 --reference request-80 --dry-run

# cut-begin erase
kimberlite erase --subject patient/7 --reference request-81 --dry-run
kimberlite erase --subject patient/7 --reference request-81 --yes --now --receipt request-81.proof
kimberlite removals status request-81
# cut-end

# cut-begin restore
kimberlite backup ./offsite --key-file backup.keys
kimberlite restore ./offsite ./restored --key-file backup.keys --at-position "$before"
kimberlite read visits --address 'embedded:./restored?key_file=backup.keys'
# cut-end

export KIMBERLITE_ADDRESS='embedded:./restored?key_file=backup.keys'

# cut-begin verify
kimberlite verify --signed-checkpoint before.checkpoint --public-key sign.pub
# The receipt needs no database.
kimberlite verify --proof request-81.proof --public-key sign.pub --origin "$(head -n 1 before.checkpoint)"
# cut-end
