SELECT strftime('%Y-%m-%dT%H:%M:%SZ', timestamp, 'unixepoch') AS recorded, subject, seen,
  principal, acting_for, purpose, operation, stream, events, id AS audit_id
FROM _access WHERE subject IN ({subjects}) ORDER BY id, subject, stream
