#!/bin/sh
# The commands of docs/guides/proofs.md. The tests run them in an empty directory.

# The guide shows warnings and errors among the other output.
exec 2>&1

# cut-begin key
kimberlite key new --signing clinic.example/db sign.key > sign.pub
cat sign.pub
# cut-end

# cut-begin address
export KIMBERLITE_ADDRESS='embedded:./clinic?signing_key_file=sign.key'
# cut-end

# cut-begin sign
kimberlite append visits '{"reason": "check-up"}' --create phi --subject patient/7
kimberlite sign --output march.checkpoint
origin=$(head -n 1 march.checkpoint)
echo "$origin"
# cut-end

# cut-begin prove
kimberlite prove visits 0 --output visit.tlog-proof
# cut-end

# cut-begin verify
kimberlite verify --proof visit.tlog-proof --public-key sign.pub --origin "$origin"
# cut-end

# cut-begin reject
kimberlite verify --proof visit.tlog-proof --public-key sign.pub --origin "${origin%/1}/2" || echo "exit code $?"
# cut-end

# cut-begin history
kimberlite verify --signed-checkpoint march.checkpoint --public-key sign.pub
# cut-end

# cut-begin since
kimberlite append visits '{"reason": "fracture"}' --subject patient/9
kimberlite sign --since march.checkpoint --output april.checkpoint
# cut-end

# cut-begin between
kimberlite prove visits 0 --output april.tlog-proof
kimberlite prove --between march.checkpoint april.tlog-proof --output april.consistency
# cut-end

# cut-begin compare
kimberlite verify --proof april.tlog-proof --public-key sign.pub \
    --signed-checkpoint march.checkpoint --consistency april.consistency
# cut-end

# cut-begin disclose
kimberlite append rooms '{"room": 7}' '{"room": 9}' --create non-phi
kimberlite sign --output may.checkpoint
kimberlite prove rooms 0 --output room.tlog-proof || echo "exit code $?"
# cut-end

# cut-begin accept
kimberlite prove rooms 0 --output room.tlog-proof --allow-other-subjects
# cut-end

# cut-begin rotate
kimberlite key new --signing clinic.example/db next.key > next.pub
cat next.key >> sign.key
kimberlite sign --output june.checkpoint
kimberlite verify --signed-checkpoint june.checkpoint --public-key next.pub
# cut-end
