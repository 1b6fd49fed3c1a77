#!/bin/sh
# The commands of docs/guides/proofs.md. The tests run them in an empty directory.

# cut-begin sign
kimberlite key new --signing clinic.example/db sign.key > sign.pub
export KIMBERLITE_ADDRESS='embedded:./clinic?signing_key_file=sign.key'
kimberlite append visits '{"reason": "check-up"}' --create phi --subject patient/7
kimberlite sign --output march.checkpoint
# cut-end

# cut-begin prove
kimberlite prove visits 0 --output visit.tlog-proof
origin=$(head -n 1 march.checkpoint)
kimberlite verify --proof visit.tlog-proof --public-key sign.pub --origin "$origin"
# cut-end

kimberlite append visits '{"reason": "fracture"}' --subject patient/9

# cut-begin history
kimberlite verify --signed-checkpoint march.checkpoint --public-key sign.pub
kimberlite sign --since march.checkpoint --output april.checkpoint
# cut-end
