SELECT subject, min(seen) AS seen, sum(records) AS records,
  strftime('%Y-%m-%dT%H:%M:%SZ', min(first_second), 'unixepoch') AS first_recorded,
  strftime('%Y-%m-%dT%H:%M:%SZ', max(timestamp), 'unixepoch') AS last_recorded,
  group_concat(DISTINCT stream) AS streams
FROM (
  SELECT subject, seen, records, writes, timestamp, stream,
    iif(seen = 'incomplete', timestamp, first_ns / 1000000000) AS first_second
  FROM _access WHERE {caller} = ?1 AND merged = 1 AND until_ns >= ?2 AND first_ns <= ?3
  UNION ALL
  SELECT subject, seen, records, writes, timestamp, stream, first_ns / 1000000000
  FROM _access WHERE {caller} = ?1 AND writes = 1 AND until_ns >= ?2 AND first_ns <= ?3 AND ?4
)
GROUP BY subject, seen = 'incomplete', writes ORDER BY subject, writes
