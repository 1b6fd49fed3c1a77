SELECT data -> 'unnotified' AS names FROM _audit
WHERE event IN ('erasure_previewed', 'erasure_completed')
  AND data ->> 'reference' = ? AND data ->> 'position' = ?
ORDER BY id DESC LIMIT 1
