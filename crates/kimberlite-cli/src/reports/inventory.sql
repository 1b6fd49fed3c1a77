SELECT subject, max(data_class = 'PHI') AS is_audited FROM _access
WHERE subject IN ({subjects}) AND inventory = 1 GROUP BY subject
