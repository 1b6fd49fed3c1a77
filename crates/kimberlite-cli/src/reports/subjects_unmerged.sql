SELECT subject, min(seen) AS seen, count(DISTINCT id) AS records,
  strftime('%Y-%m-%dT%H:%M:%SZ', min(timestamp), 'unixepoch') AS first_recorded,
  strftime('%Y-%m-%dT%H:%M:%SZ', max(timestamp), 'unixepoch') AS last_recorded,
  group_concat(DISTINCT stream) AS streams
FROM _access WHERE {caller} = ? AND until_ns >= ? AND (timestamp_ns <= ? OR seen = 'incomplete')
GROUP BY subject, seen = 'incomplete' ORDER BY subject
