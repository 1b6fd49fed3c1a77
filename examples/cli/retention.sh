#!/bin/sh
# The commands of docs/guides/retention.md. The tests run them in an empty directory.

echo 'listen = "127.0.0.1:0"' > kimberlite.toml

# cut-begin enable
printf '\n[removal]\nenabled = true\n' >> kimberlite.toml
umask 077
head -c 32 /dev/urandom | base64 > records.token
kimberlite-server token --config kimberlite.toml --add --token-stdin < records.token \
  --name records-office --role admin --tenants '*' --allow-removal
export KIMBERLITE_TOKEN="$(cat records.token)"
# cut-end

kimberlite-server init --config kimberlite.toml > /dev/null
: > server.log
kimberlite-server --config kimberlite.toml > server.log 2>&1 &
server=$!
trap 'kill "$server"; wait "$server"' EXIT
until grep -q '^Connect to' server.log; do
    kill -0 "$server" || { cat server.log; exit 1; }
    sleep 0.1
done
KIMBERLITE_ADDRESS=$(sed -n 's/^Kimberlite .* listens on \([0-9.:]*\).*/\1/p' server.log)
export KIMBERLITE_ADDRESS

# cut-begin data
kimberlite append visits '{"reason": "asthma"}' --create phi --subject patient/7 --quiet
kimberlite append messages '{"text": "running late"}' --create phi --subject patient/7 --quiet
kimberlite append metrics-cpu '{"load": 0.4}' '{"load": 0.7}' --create non-phi --quiet
# cut-end

# cut-begin policies
kimberlite policies set --stream visits --keep-for 6y
kimberlite policies set --prefix metrics- --expire-after 30d --dry-run
kimberlite policies set --prefix metrics- --expire-after 30d --yes
kimberlite policies
# cut-end

# cut-begin trial
kimberlite append trial '{"n": 1}' '{"n": 2}' --create non-phi --quiet
kimberlite policies set --stream trial --expire-after 1s --yes
# cut-end

: > due.txt
until grep -q 'expire trial' due.txt; do
    sleep 0.2
    kimberlite expire --dry-run > due.txt
done

# cut-begin preview
kimberlite expire --dry-run
# cut-end

# cut-begin expire
kimberlite expire --yes
# cut-end

# cut-begin read
kimberlite read trial || echo "exit code $?"
# cut-end

# cut-begin summaries
kimberlite append accounts '{"amount": 70}' --subject account/1 --type Deposited --quiet \
  --create phi
kimberlite append accounts '{"amount": 20}' --subject account/2 --type Deposited --quiet
kimberlite append accounts '{"balance": 20}' --subject account/2 --type BalanceClosed --quiet
kimberlite policies set --stream accounts --expire-after 1s --summary-types BalanceClosed --yes
# cut-end

until grep -q 'kept: 2' due.txt; do
    sleep 0.2
    kimberlite expire --dry-run > due.txt
done

# cut-begin around
kimberlite expire --yes
# cut-end

# cut-begin hold
kimberlite holds place case-12 --subject patient/7
kimberlite holds
# cut-end

# cut-begin held
kimberlite erase --subject patient/7 --reference request-81 --dry-run
# cut-end

# cut-begin release
kimberlite holds release case-12
# cut-end

# cut-begin lock
kimberlite policies set --stream visits --keep-for 6y --locked --yes
kimberlite policies set --stream visits --keep-for 1y --yes || echo "exit code $?"
# cut-end

# cut-begin delete
kimberlite streams delete trial --yes
# cut-end

# cut-begin quota
kimberlite quotas set 1 50GB
kimberlite quotas
kimberlite quotas clear 1
# cut-end

# cut-begin clock
kimberlite clock
# cut-end
