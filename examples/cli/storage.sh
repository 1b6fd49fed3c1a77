#!/bin/sh
# The commands of docs/guides/storage.md. The tests run them in an empty directory.

export KIMBERLITE_ADDRESS='embedded:./clinic?allow_removal=true'
seq 2000 | sed 's/.*/{"visit": &, "reason": "check-up"}/' > visits.ndjson
seq 500 | sed 's/.*/{"sample": &, "load": 0.5}/' > metrics.ndjson
kimberlite append visits --create phi --file visits.ndjson --quiet
kimberlite append metrics-cpu --create non-phi --file metrics.ndjson --quiet

# An erasure completes the first segment, which would otherwise take far more data.
kimberlite append scratch 1 --create non-phi --quiet
kimberlite erase --stream scratch --reference setup --yes --now > /dev/null
kimberlite streams delete scratch --yes > /dev/null

# cut-begin space
du -sh clinic
kimberlite quotas
kimberlite streams list
# cut-end

# cut-begin compress
kimberlite compress ./clinic --after-hours 0
# cut-end

# cut-begin free
kimberlite policies set --prefix metrics- --expire-after 30d --yes
kimberlite expire --yes --now
# cut-end

# Back up the database, and then overwrite a few bytes of the visits in its first segment.
kimberlite backup ./clinic-backup > /dev/null
printf 'XXXXXXXX' | dd of=clinic/segment-00000000000000000001 bs=1 seek=5000 conv=notrunc 2> /dev/null

# cut-begin verify
kimberlite verify || echo "exit code $?"
# cut-end

# cut-begin check
kimberlite repair ./clinic --dry-run || echo "exit code $?"
# cut-end

# cut-begin parity
kimberlite repair ./clinic
# cut-end

# Lose the parity file, and damage the segment again.
rm clinic/parity-00000000000000000001
printf 'XXXXXXXX' | dd of=clinic/segment-00000000000000000001 bs=1 seek=5000 conv=notrunc 2> /dev/null

# cut-begin repair
kimberlite repair ./clinic --from ./clinic-backup
kimberlite verify
# cut-end

# Damage an event that is newer than the backup.
kimberlite append visits '{"visit": 2001, "reason": "fracture"}' --quiet
newest=$(printf '%s\n' clinic/segment-* | tail -n 1)
at=$(grep -abo fracture "$newest" | cut -d: -f1)
printf 'X' | dd of="$newest" bs=1 seek="$at" conv=notrunc 2> /dev/null

# cut-begin give-up
kimberlite give-up visits --offset 2000 --yes
kimberlite verify visits
# cut-end

# cut-begin copy
cp -a clinic clinic-copy
kimberlite verify --read-only --address embedded:./clinic-copy 2> verify.log
# cut-end

# Give the copy a hole before a later write, as if its newest segment had changed during the copying.
kimberlite append metrics-cpu --file metrics.ndjson --address embedded:./clinic-copy --quiet
kimberlite append metrics-cpu 1 --address embedded:./clinic-copy --quiet
rm clinic-copy/state-*
newest=$(printf '%s\n' clinic-copy/segment-* | tail -n 1)
dd if=/dev/zero of="$newest" bs=4096 seek=2 count=1 conv=notrunc 2> /dev/null

# cut-begin truncate
kimberlite repair ./clinic-copy
# cut-end

# cut-begin origin
kimberlite repair ./clinic-copy --new-origin
# cut-end

# cut-begin read-only
kimberlite query 'SELECT count(*) AS samples FROM "metrics-cpu"' \
  --read-only --address embedded:./clinic
# cut-end

# cut-begin clock
kimberlite clock
# cut-end
