#!/bin/sh
# The commands of docs/guides/http-api.md. The tests run them in an empty directory.

umask 077
head -c 32 /dev/urandom | base64 > dev.token
: > server.log
kimberlite dev --listen 127.0.0.1:0 --token-file dev.token > server.log 2>&1 &
server=$!
trap 'kill "$server"; wait "$server"' EXIT
until grep -q '^Ctrl-C' server.log; do
    kill -0 "$server" || { cat server.log; exit 1; }
    sleep 0.1
done
eval "$(grep 'export KIMBERLITE_ADDRESS' server.log)"

# cut-begin append
API=http://$KIMBERLITE_ADDRESS/v1/tenants/1
AUTH="Authorization: Bearer $KIMBERLITE_TOKEN"
curl -sS -H "$AUTH" "$API/streams" --json '{"name": "visits", "data_class": "PHI"}'
curl -sS -H "$AUTH" "$API/streams/visits/events" \
  --json '{"type": "visit.started", "subject": "patient/7", "data": {"reason": "asthma"}}'
# cut-end

# cut-begin read
curl -sS -H "$AUTH" -H 'Kimberlite-Acting-For: dr.chen' -H 'Kimberlite-Purpose: treatment' \
  "$API/read" --json '{"stream": "visits", "subjects": ["patient/7"]}' | jq .
# cut-end

# cut-begin safe
end_visit() {
  curl -sS -H "$AUTH" -H "Idempotency-Key: $1" "$API/streams/visits/events" --json '{
    "events": [{"type": "visit.ended", "subject": "patient/7", "data": {"minutes": 25}}],
    "conditions": [{"subject": "patient/7", "since_offset": "1"}]
  }'
}
end_visit request-41 | jq -c '{first_offset, repeated}'
end_visit request-41 | jq -c '{first_offset, repeated}'
end_visit request-42 | jq -c '{status, code, outcome_unknown}'
# cut-end

# cut-begin cloudevents
curl -sS -H "$AUTH" "$API/streams/labs/events?create_stream=PHI&idempotent=true" \
  -H 'ce-specversion: 1.0' -H 'ce-id: result-1' -H 'ce-source: /lab' -H 'ce-type: lab.result' \
  -H 'ce-subject: patient/7' --json '{"peak_flow": 410}'
# cut-end

# cut-begin redelivery
result() {
  echo '{"specversion": "1.0", "id": "'"$1"'", "source": "/lab", "type": "lab.result",
    "subject": "patient/7", "datacontenttype": "application/json", "data": {"peak_flow": 410}}'
}
send() {
  curl -sS -H "$AUTH" -H 'Content-Type: application/cloudevents-batch+json' \
    "$API/streams/labs/events?idempotent=true" --data "[$1]"
}
send "$(result result-1), $(result result-2)" | jq -c '{code, conflicts}'
send "$(result result-1)" | jq -c '{first_offset, repeated}'
send "$(result result-2)" | jq -c '{first_offset, repeated}'
# cut-end

# cut-begin query
curl -sS -H "$AUTH" "$API/query" --json '{
  "sql": "SELECT id, type, timestamp_ns FROM visits WHERE subject = :who ORDER BY id",
  "params": {"who": "patient/7"}
}' | jq -c '.columns[], .rows[]'
# cut-end

# cut-begin subscribe
curl -sSN -H "$AUTH" "$API/subscribe?types=lab.result&until_now=true"
# cut-end
