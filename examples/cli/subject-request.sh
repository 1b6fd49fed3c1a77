#!/bin/sh
# Answers a patient's request for their data, and verifies the result without the database. Run it
# in an empty directory, as the tests do.
set -eu

# cut-begin data
kimberlite key new --signing clinic.example/db sign.key > sign.pub
export KIMBERLITE_ADDRESS='embedded:./clinic?signing_key_file=sign.key'
kimberlite append visits '{"reason": "asthma"}' --create phi --subject patient/7 --type visit.closed --quiet
kimberlite append labs '{"fev1": 2.90}' --create phi --subject lab/1042 --quiet
kimberlite read visits --acting-for dr-lee --purpose treatment > chart.txt
origin=$(kimberlite sign | sed -n 1p)
# cut-end

# cut-begin request
kimberlite subject-request --subject patient/7 --subject lab/1042 --reference request-79 --output request-79 \
  --acting-for privacy-officer --purpose 'access request'
# cut-end

# cut-begin unmatched
kimberlite subject-request --subject Patient/7 --reference request-80 --output request-80 || echo "exit code $?"
# cut-end

# cut-begin review
head -n 16 request-79/events.json
cat request-79/accesses.csv
# cut-end

# cut-begin verify
kimberlite verify --manifest request-79 --public-key sign.pub --origin "$origin"
# cut-end

# cut-begin reject
echo >> request-79/accesses.csv
kimberlite verify --manifest request-79 --public-key sign.pub --origin "$origin" || echo "exit code $?"
# cut-end
