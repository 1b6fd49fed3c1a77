SELECT subject, json_pretty(json_object(
    'subject', subject, 'stream', stream, 'offset', id, 'position', position, 'type', type,
    'recorded', strftime('%Y-%m-%dT%H:%M:%S', timestamp, 'unixepoch')
      || printf('.%09dZ', timestamp_ns - timestamp * 1000000000),
    'occurred', strftime('%Y-%m-%dT%H:%M:%S', time, 'unixepoch')
      || printf('.%09dZ', time_ns - time * 1000000000),
    'event_id', event_id, 'written_by', written_by, 'acting_for', acting_for, 'purpose', purpose,
    'metadata', json(metadata)
  ), '  ') AS fields, json_valid(data) AS is_json, data
FROM _events WHERE subject IN ({subjects}) ORDER BY position, stream, id
