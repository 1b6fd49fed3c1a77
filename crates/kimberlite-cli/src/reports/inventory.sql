SELECT subject, max(data_class = 'PHI') AS is_audited,
  coalesce(group_concat(stream, ', ') FILTER (WHERE data_class <> 'PHI'), '') AS unaudited_streams
FROM _access
WHERE similar_to IN ({subjects}) AND inventory = 1 GROUP BY subject
