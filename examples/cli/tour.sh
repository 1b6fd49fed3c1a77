#!/bin/sh
# The commands in the guide to the command line, in order. The tests run them in an empty folder,
# with the command on the path.

# cut-begin address
export KIMBERLITE_ADDRESS=embedded:./clinic
# cut-end

# cut-begin append
kimberlite streams create visits --class phi
kimberlite append visits '{"patient": 7, "reason": "check-up"}'
printf '%s\n' '{"patient": 9, "reason": "fracture"}' | kimberlite append visits --format ndjson
kimberlite append visits --expected-offset 2 '{"patient": 7, "reason": "follow-up"}'
# cut-end

# cut-begin attributes
kimberlite append rooms '{"room": 7}' --create phi \
    --type visit.created --subject patient/7 --time 2026-03-01T08:15:00Z
kimberlite read rooms
# cut-end

# cut-begin acting
kimberlite append rooms '{"room": 9}' --subject patient/9 --acting-for dr-lee --purpose treatment
# cut-end

# cut-begin transact
kimberlite append stock '{"items": 5}' --create non-phi
kimberlite streams create orders --class non-phi
kimberlite streams create frozen --class non-phi
kimberlite transact --append stock '{"items": 4}' --expected-offset stock=1 \
    --append orders '{"order": 17}' --unchanged frozen=0
# cut-end

# cut-begin transact-json
kimberlite transact <<'END'
{"appends": [{"stream": "stock", "expected_offset": 2, "events": [{"data": {"items": 3}}]},
             {"stream": "orders", "events": [{"type": "order.placed", "data": {"order": 18}}]}],
 "unchanged": [{"stream": "frozen", "offset": 0}]}
END
# cut-end

# cut-begin files
printf 'id;name\n007;Zoë\n9;"Müller; Jürgen"\n' >patients.csv
kimberlite import patients patients.csv --dry-run
kimberlite import patients patients.csv --create phi
kimberlite query "SELECT data ->> '\$.name' AS name FROM patients WHERE data ->> '\$.id' = '007'"
# cut-end

# cut-begin mapping
printf 'Id,START,PATIENT,CLASS\ne1,1968-05-04T10:00:00+01,7,wellness\n' >encounters.csv
kimberlite import encounters encounters.csv --create phi --number PATIENT \
    --subject-from 'patient/{PATIENT}' --type-from 'encounter.{CLASS}' \
    --event-id-from Id --time-from START
# cut-end

# cut-begin statement
printf 'Account 4711\n\n14.03.26;Bakery;-4,20\nTotal;;-4,20\n' >statement.csv
kimberlite import bank statement.csv --dry-run \
    --skip-lines 2 --columns day,payee,amount --skip-footer 1 \
    --number amount --decimal comma --time-from day --first-year 2000
# cut-end

# cut-begin read
kimberlite read visits
kimberlite read visits --from 1 --limit 1 --format ndjson
kimberlite read visits --format table
kimberlite tail visits -n 1
# cut-end

# cut-begin filter
kimberlite read rooms --subject patient/7 --subject patient/9
kimberlite tail rooms --type visit.created -n 1
# cut-end

# cut-begin follow
kimberlite follow --prefix rooms --limit 2
# cut-end

# cut-begin reader
kimberlite follow --reader billing --prefix orders --limit 1    # order 17
kimberlite readers                                              # billing is 1 event behind
kimberlite follow --reader billing --prefix orders --limit 1    # order 18
kimberlite readers delete billing
# cut-end

# cut-begin query
kimberlite query "SELECT id, data ->> '\$.reason' AS reason FROM visits" --format ndjson
kimberlite query "SELECT count(*) FROM visits WHERE data ->> '\$.patient' = ?" --param 7
position=$(kimberlite append visits '{"patient": 8, "reason": "scan"}' | sed 's/.*position //')
kimberlite append visits '{"patient": 8, "reason": "not seen below"}' --quiet
kimberlite query 'SELECT id, text FROM visits' --at-position "$position"
kimberlite query 'SELECT id, timestamp, text FROM visits' --format arrow --output visits.arrow
# cut-end

# cut-begin audit
kimberlite audit --subject patient/7
kimberlite audit --subject patient/7 --since 30d --output accesses.csv
kimberlite audit --principal local --since 7d
# cut-end

# cut-begin request
kimberlite subject-request --subject patient/7 --reference request-79 --output request-79 --unsigned
# cut-end

# cut-begin verify
kimberlite verify
kimberlite verify visits --local    # reads every block and verifies the chain in this process
# cut-end

kimberlite backup ./clinic-backup
kimberlite backup ./clinic-backup    # each later run adds what is new

kimberlite restore ./clinic-backup ./drill
kimberlite verify visits --address embedded:./drill >restored.txt
kimberlite verify visits >original.txt
cmp restored.txt original.txt    # the same count and head, unless events were appended since
rm -r ./drill

kimberlite key new backup.keys
kimberlite backup ./offsite --key-file backup.keys
kimberlite restore ./offsite ./restored --key-file backup.keys
kimberlite verify --address 'embedded:./restored?key_file=backup.keys'

kimberlite backup ./offsite --key-file backup.keys --renew now --verify
kimberlite backup ./offsite --list

# cut-begin transfer
kimberlite export visits --output visits.ndjson
kimberlite export visits --output visits.ndjson --resume    # adds newer events
kimberlite import copy visits.ndjson --create phi
# cut-end

# cut-begin cloudevents
kimberlite export rooms --format cloudevents --source /clinic/rooms --output rooms.jsonl
kimberlite import rooms_copy rooms.jsonl --format cloudevents --create phi
# cut-end

export KIMBERLITE_ADDRESS='embedded:./clinic?allow_removal=true'
kimberlite policies set --stream visits --keep-for 6y --locked --yes
kimberlite holds place case-12 --subject patient/7
kimberlite holds
kimberlite holds release case-12

# cut-begin erase
kimberlite append letters 'Dear patient' --create phi --subject patient/12
kimberlite erase --subject patient/12 --subject lab/12 --reference request-80 --yes 2>&1 |
    grep 'no event has the subject "lab/12"'
kimberlite removals resolve request-80 --accept-unmatched --yes --now
kimberlite removals status request-80
# cut-end

kimberlite quotas set 1 50GB
kimberlite quotas
kimberlite quotas clear 1

# cut-begin hl7
printf 'MSH|^~\\&|LAB||||202603010815-0500||ADT^A01|m1|P|2.5\rPID|1||7^^^HOSP^MR\r' >adt.hl7
kimberlite import adt adt.hl7 --create phi \
    --subject-from 'patient/{PID-3[5=MR].4}/{PID-3[5=MR]}' --type-from MSH-9 --time-from MSH-7
# cut-end

# cut-begin fhir
echo '{"resourceType": "Patient", "id": "7"}' >fhir.ndjson
echo '{"resourceType": "Goal", "subject": {"reference": "https://north.example/fhir/Patient/7"}}' >>fhir.ndjson
kimberlite import fhir fhir.ndjson --create phi --fhir-base https://north.example/fhir \
    --subject-from 'north/{subject.reference}' --subject-from 'north/Patient/{id}'
# cut-end

# cut-begin views
kimberlite views propose visit_rows --stream visits           # prints a command to edit
kimberlite views propose visit_rows --stream visits --save
kimberlite query 'SELECT patient, reason FROM visit_rows'
# cut-end

# cut-begin indexes
kimberlite indexes create visits patient
kimberlite indexes                                            # shows whether each is ready
kimberlite indexes drop visits patient
kimberlite streams create users --class phi
kimberlite indexes create users email --unique                # one subject for each address
# cut-end

# cut-begin rules
kimberlite streams create referrals --class phi
kimberlite rules set referrals --require-json --require-subject
kimberlite append referrals '{"to": "cardiology"}' 2>&1 | grep 'has no subject'
kimberlite rules                                              # lists the rules
kimberlite rules drop referrals
# cut-end
