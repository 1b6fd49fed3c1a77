# The behaviour that every SDK shows. README.md beside this file explains the language.

scenarios:
  # --- Streams --------------------------------------------------------------------------------------
  - name: basic_append_read
    setup: [{create_stream: {name: test, data_class: NonPHI}}]
    steps: [{append: {stream: test, events: [event1, event2]}}, {read: {stream: test, from_offset: 0, expected_count: 2}}]

  - name: create_stream_again_returns_the_same_id
    steps:
      - create_stream: {name: orders, data_class: NonPHI, save_stream_id: id}
      - create_stream: {name: orders, data_class: NonPHI, expected_stream_id: $id}
      - list_streams: {expected_count: 1, expected_names: [orders]}

  - name: create_stream_with_another_class_fails
    setup: [{create_stream: {name: orders, data_class: NonPHI}}]
    steps:
      - create_stream: {name: orders, data_class: PHI, expected_error: STREAM_EXISTS, expected_error_detail_contains: NonPHI, expected_error_retryable: false}
      - stream_info: {name: orders, expected_data_class: NonPHI}

  - name: stream_names_need_their_case
    doc: A name in another case is rejected, and only SQL ignores the case.
    steps:
      - create_stream: {name: Orders, data_class: PHI, save_stream_id: id}
      - create_stream: {name: ORDERS, data_class: PHI, expected_error: STREAM_EXISTS, expected_error_reason: 23, expected_error_detail_contains: Orders}
      - create_stream: {name: orders, data_class: Deidentified, expected_error: STREAM_EXISTS, expected_error_reason: 23}
      - stream_info: {name: oRDERs, expected_error: STREAM_EXISTS, expected_error_reason: 23}
      - stream_info: {name: Orders, expected_stream_id: $id}
      - append: {stream: orders, events: [y], create_stream: PHI, expected_error: STREAM_EXISTS, expected_error_reason: 23}
      - erase_subject: {reference: r, subject: p, stream: {name: orders}, expected_error: STREAM_EXISTS, expected_error_reason: 23}
      - place_hold: {name: case, stream: {name: orders}, expected_error: STREAM_EXISTS, expected_error_reason: 23}
      - set_policy: {stream: {name: orders}, keep_for_ms: 1000, expected_error: STREAM_EXISTS, expected_error_reason: 23}
      - set_append_rule: {streams: Orders, require_subject: true, expected_changed: true}
      - set_append_rule: {streams: orders, expected_error: STREAM_EXISTS, expected_error_reason: 23}
      - set_append_rule: {streams: Orders, expected_changed: true}
      - create_index: {streams: orders, path: mrn, expected_error: STREAM_EXISTS, expected_error_reason: 23}
      - append: {stream: Orders, events: [x]}
      - query: {sql: "SELECT COUNT(*) FROM oRdErS", expected_values: [[1]]}
      - list_streams: {expected_names: [Orders]}

  - name: each_data_class
    steps:
      - create_stream: {name: a, data_class: PHI}
      - create_stream: {name: b, data_class: NonPHI}
      - create_stream: {name: c, data_class: Deidentified}
      - stream_info: {name: a, expected_data_class: PHI}
      - stream_info: {name: b, expected_data_class: NonPHI}
      - stream_info: {name: c, expected_data_class: Deidentified}

  - name: unknown_data_class
    steps:
      - create_stream: {name: a, data_class: 3, expected_error: INVALID_DATA_CLASS, expected_error_detail_contains: "3"}
      - create_stream: {name: a, data_class: 255, expected_error: INVALID_DATA_CLASS}
      - list_streams: {expected_count: 0}

  - name: empty_stream_name
    steps:
      - create_stream: {name: "", data_class: PHI, expected_error: INVALID_ARGUMENT, expected_error_detail_contains: name}

  - name: longest_stream_name
    steps:
      - create_stream: {name: {repeat: n, times: 255}, data_class: PHI}
      - create_stream: {name: {repeat: n, times: 256}, data_class: PHI, expected_error: LIMIT_EXCEEDED, expected_error_detail_contains: "255"}
      - create_stream: {name: {repeat: "я", times: 128}, data_class: PHI, expected_error: LIMIT_EXCEEDED, expected_error_detail_contains: "256"}
      - create_stream: {name: {repeat: "я", times: 127}, data_class: PHI}
      - list_streams: {expected_count: 2}

  - name: control_characters_in_a_stream_name
    steps:
      - create_stream: {name: "a\nb", data_class: PHI, expected_error: INVALID_ARGUMENT}
      - create_stream: {name: "a\x7fb", data_class: PHI, expected_error: INVALID_ARGUMENT}
      - create_stream: {name: "\x85", data_class: PHI, expected_error: INVALID_ARGUMENT}

  - name: reserved_stream_names
    steps:
      - create_stream: {name: _mine, data_class: NonPHI, expected_error: INVALID_ARGUMENT, expected_error_detail_contains: reserved}
      - create_stream: {name: _audit, data_class: NonPHI, expected_error: INVALID_ARGUMENT}
      - create_stream: {name: sqlite_master, data_class: NonPHI, expected_error: INVALID_ARGUMENT}
      - create_stream: {name: SQLite_x, data_class: NonPHI, expected_error: INVALID_ARGUMENT}
      - create_stream: {name: pragma_table_info, data_class: NonPHI, expected_error: INVALID_ARGUMENT}
      - create_stream: {name: my_sqlite_, data_class: NonPHI}
      - list_streams: {expected_names: [my_sqlite_]}

  - name: unicode_stream_names
    steps:
      - create_stream: {name: журнал, data_class: NonPHI, save_stream_id: id}
      - create_stream: {name: 患者記録, data_class: PHI}
      - create_stream: {name: "🩺 notes", data_class: PHI}
      - append: {stream: журнал, events: [a, b]}
      - append: {stream: "🩺 notes", events: [c]}
      - stream_info: {name: журнал, expected_stream_id: $id, expected_next_offset: 2}
      - query: {sql: 'SELECT COUNT(*) FROM "журнал"', expected_values: [[2]]}
      - query: {sql: 'SELECT text FROM "🩺 notes"', expected_values: [[c]]}
      - list_streams: {expected_names: [журнал, 患者記録, "🩺 notes"]}

  - name: only_ascii_letters_are_folded
    steps:
      - create_stream: {name: Ä, data_class: NonPHI, save_stream_id: upper}
      - create_stream: {name: ä, data_class: PHI, expected_stream_id_at_least: $upper+1}
      - list_streams: {expected_count: 2}

  - name: stream_info_tells_all
    setup: [{create_stream: {name: s, data_class: Deidentified, save_stream_id: id}}]
    steps:
      - stream_info: {stream: s, expected_stream_id: $id, expected_name: s, expected_data_class: Deidentified, expected_next_offset: 0, expected_data_bytes: 0, expected_last_timestamp_ns: 0, save_created_ns: created}
      - append: {stream: s, events: [abc, "", de], save_timestamp_ns: t, expected_timestamp_ns_at_least: $created}
      - stream_info: {stream: s, expected_next_offset: 3, expected_data_bytes_at_least: 5, expected_last_timestamp_ns: $t, expected_created_ns: $created}

  - name: stream_not_found
    setup: [{create_stream: {name: s, data_class: NonPHI, save_stream_id: id}}]
    steps:
      - append: {stream: $id+1000, events: [x], expected_error: STREAM_NOT_FOUND, expected_error_retryable: false}
      - read: {stream: $id+1000, expected_error: STREAM_NOT_FOUND}
      - subscribe: {stream: $id+1000, expected_error: STREAM_NOT_FOUND}
      - verify: {stream: $id+1000, expected_error: STREAM_NOT_FOUND}
      - stream_info: {stream: $id+1000, expected_error: STREAM_NOT_FOUND}
      - stream_info: {name: nowhere, expected_error: STREAM_NOT_FOUND, expected_error_detail_contains: nowhere}

  - name: list_streams_by_id
    steps:
      - list_streams: {expected_count: 0, expected_names: []}
      - create_stream: {name: zebra, data_class: NonPHI}
      - create_stream: {name: ant, data_class: PHI}
      - create_stream: {name: mole, data_class: NonPHI}
      - list_streams: {expected_count: 3, expected_names: [zebra, ant, mole]}

  - name: writes_by_name_need_their_case
    doc: A cached id does not serve another spelling, and a rejected write appends nothing.
    setup:
      - create_stream: {name: account-aB3x, data_class: NonPHI}
      - create_stream: {name: other, data_class: NonPHI}
      - append: {stream: {name: account-aB3x}, events: [a]}
    steps:
      - append: {stream: {name: account-Ab3X}, events: [x], expected_error: STREAM_EXISTS, expected_error_reason: 23}
      - transact: {streams: [{name: other}, {name: account-Ab3X}], counts: [1, 1], events: [x, x], expected_error: STREAM_EXISTS, expected_error_reason: 23}
      - verify: {stream: {name: account-Ab3X}, expected_error: STREAM_EXISTS, expected_error_reason: 23}
      - erase_stream: {reference: r, stream: {name: account-Ab3X}, expected_error: STREAM_EXISTS, expected_error_reason: 23}
      - list_streams: {expected_next_offsets: [1, 0]}

  - name: conditions_by_name_need_their_case
    setup:
      - create_stream: {name: account-aB3x, data_class: NonPHI}
      - create_stream: {name: other, data_class: NonPHI}
    steps:
      - transact: {streams: [other], counts: [1], events: [x], unchanged_streams: [{name: account-Ab3X}], unchanged_offsets: [0], expected_error: STREAM_EXISTS, expected_error_reason: 23}
      - append: {stream: other, events: [x], condition_subjects: [p], condition_offsets: [0], condition_streams: [{name: account-Ab3X}], expected_error: STREAM_EXISTS, expected_error_reason: 23}
      - list_streams: {expected_next_offsets: [0, 0]}

  - name: exact_stream_name
    setup: [{create_stream: {name: patient-aB3, data_class: NonPHI, exact_name: true, save_stream_id: s}}]
    steps:
      - create_stream: {name: patient-aB3, data_class: NonPHI, exact_name: true, expected_stream_id: $s}
      - create_stream: {name: patient-Ab3, data_class: NonPHI, exact_name: true, expected_error: STREAM_EXISTS, expected_error_detail_contains: patient-aB3}
      - create_stream: {name: patient-Ab3, data_class: NonPHI, expected_error: STREAM_EXISTS}

  # --- Append ---------------------------------------------------------------------------------------
  - name: append_tells_where_and_when
    setup: [{create_stream: {name: s, data_class: NonPHI}}]
    steps:
      - append: {stream: s, events: [a, b], expected_first_offset: 0, expected_count: 2, save_position: p1, save_timestamp_ns: t1}
      - append: {stream: s, events: [c], expected_first_offset: 2, expected_count: 1, expected_position_at_least: $p1+1, expected_timestamp_ns_at_least: $t1, save_timestamp_ns: t2}
      - read: {stream: s, expected_events: [a, b, c], expected_offsets: [0, 1, 2], expected_timestamps: [$t1, $t1, $t2]}

  - name: positions_grow_across_streams
    setup: [{create_stream: {name: a, data_class: NonPHI}}, {create_stream: {name: b, data_class: NonPHI}}]
    steps:
      - append: {stream: a, events: [x], save_position: p1}
      - append: {stream: b, events: [x], expected_position_at_least: $p1+1, save_position: p2}
      - append: {stream: a, events: [x], expected_position_at_least: $p2+1, save_position: p3}
      - query: {sql: "SELECT 1", expected_position_at_least: $p3}

  - name: empty_batch
    setup: [{create_stream: {name: s, data_class: NonPHI}}]
    steps:
      - append: {stream: s, events: [], expected_error: INVALID_ARGUMENT, expected_error_retryable: false}
      - append: {stream: s, events: [a], expected_first_offset: 0}

  - name: empty_events
    setup: [{create_stream: {name: s, data_class: NonPHI}}]
    steps:
      - append: {stream: s, events: [""], expected_first_offset: 0, expected_count: 1}
      - append: {stream: s, events: ["", a, ""], expected_count: 3}
      - read: {stream: s, expected_count: 4, expected_events: ["", "", a, ""]}
      - query: {sql: "SELECT data FROM s ORDER BY id", expected_values: [[{hex: ""}], [{hex: ""}], [{hex: "61"}], [{hex: ""}]]}

  - name: binary_events
    setup: [{create_stream: {name: s, data_class: NonPHI}}]
    steps:
      - append: {stream: s, events: [{hex: "00"}, {hex: "00ff00fe"}, {hex: "80818283c0c1f5ff"}, {hex: "610062"}]}
      - read: {stream: s, expected_events: [{hex: "00"}, {hex: "00ff00fe"}, {hex: "80818283c0c1f5ff"}, {hex: "610062"}]}
      - query: {sql: "SELECT data, length(data) FROM s WHERE id = 1", expected_values: [[{hex: "00ff00fe"}, 4]]}
      - query: {sql: "SELECT text FROM s WHERE id = 2", expected_values: [[null]]}

  - name: unicode_events
    setup: [{create_stream: {name: s, data_class: PHI}}]
    steps:
      - append: {stream: s, events: [naïve, "日本語", "🩺", "e\u0301"]}
      - read: {stream: s, expected_events: [naïve, "日本語", "🩺", "e\u0301"]}
      - query: {sql: "SELECT text FROM s ORDER BY id", expected_values: [[naïve], ["日本語"], ["🩺"], ["e\u0301"]]}

  - name: expected_offset_fits
    setup: [{create_stream: {name: s, data_class: NonPHI}}]
    steps:
      - append: {stream: s, events: [a], expected_offset: 0, expected_first_offset: 0}
      - append: {stream: s, events: [b, c], expected_offset: 1, expected_first_offset: 1}
      - append: {stream: s, events: [d], expected_offset: 3, expected_first_offset: 3}

  - name: expected_offset_conflict
    setup: [{create_stream: {name: s, data_class: NonPHI}}, {append: {stream: s, events: [a, b]}}]
    steps:
      - append: {stream: s, events: [c], expected_offset: 1, expected_error: OFFSET_MISMATCH, expected_error_detail_contains: "2", expected_error_retryable: false}
      - append: {stream: s, events: [c], expected_offset: 3, expected_error: OFFSET_MISMATCH, expected_error_detail_contains: "2"}
      - append: {stream: s, events: [c], expected_offset: 0, expected_error: OFFSET_MISMATCH}
      - read: {stream: s, expected_events: [a, b]}
      - append: {stream: s, events: [c], expected_offset: 2, expected_first_offset: 2}

  - name: two_writers_conflict
    setup: [{create_stream: {name: s, data_class: NonPHI}}, {connect: {client: other}}]
    steps:
      - append: {stream: s, events: [mine], expected_offset: 0}
      - append: {client: other, stream: s, events: [theirs], expected_offset: 0, expected_error: OFFSET_MISMATCH}
      - append: {client: other, stream: s, events: [theirs], expected_offset: 1}
      - read: {stream: s, expected_events: [mine, theirs]}

  - name: largest_event
    setup: [{create_stream: {name: s, data_class: NonPHI}}]
    steps:
      - append: {stream: s, events: [{repeat: x, times: 8388608}], expected_first_offset: 0}
      - append: {stream: s, events: [small, {repeat: x, times: 8388609}], expected_error: LIMIT_EXCEEDED, expected_error_detail_contains: "8388608", expected_error_retryable: false}
      - read: {stream: s, expected_count: 1}
      - query: {sql: "SELECT length(data) FROM s", expected_values: [[8388608]]}

  - name: most_events_in_a_batch
    setup: [{create_stream: {name: s, data_class: NonPHI}}]
    steps:
      - append: {stream: s, events: [{copies: 65536, of: x}], expected_count: 65536}
      - append: {stream: s, events: [{copies: 65537, of: x}], expected_error: LIMIT_EXCEEDED, expected_error_detail_contains: "65536"}
      - stream_info: {stream: s, expected_next_offset: 65536}

  - name: most_bytes_in_a_batch
    setup: [{create_stream: {name: s, data_class: NonPHI}}]
    steps:
      - append: {stream: s, events: [{copies: 3, of: {repeat: x, times: 6000000}}], expected_error: LIMIT_EXCEEDED, expected_error_detail_contains: "16777216"}
      - append: {stream: s, events: [{copies: 2, of: {repeat: x, times: 8388608}}], expected_count: 2}

  - name: retry_with_key_does_not_duplicate
    setup: [{create_stream: {name: s, data_class: NonPHI}}, {open_producer: {save_producer_id: p}}]
    steps:
      - append_with_key: {stream: s, events: [a, b], producer_id: $p, sequence: 1, expected_first_offset: 0, save_position: at, save_timestamp_ns: t}
      - append: {stream: s, events: [between]}
      - append_with_key: {stream: s, events: [a, b], producer_id: $p, sequence: 1, expected_first_offset: 0, expected_count: 2, expected_position: $at, expected_timestamp_ns: $t}
      - append_with_key: {stream: s, events: [c], producer_id: $p, sequence: 2, expected_first_offset: 3}
      - read: {stream: s, expected_events: [a, b, between, c]}

  - name: key_is_judged_before_expected_offset
    doc: A repeat gets its first outcome although the stream has grown past its expected offset.
    setup: [{create_stream: {name: s, data_class: NonPHI}}, {open_producer: {save_producer_id: p}}]
    steps:
      - append_with_key: {stream: s, events: [a], producer_id: $p, sequence: 1, expected_offset: 0, expected_first_offset: 0}
      - append_with_key: {stream: s, events: [a], producer_id: $p, sequence: 1, expected_offset: 0, expected_first_offset: 0}
      - append_with_key: {stream: s, events: [b], producer_id: $p, sequence: 2, expected_offset: 0, expected_error: OFFSET_MISMATCH}
      - append_with_key: {stream: s, events: [b], producer_id: $p, sequence: 2, expected_offset: 1, expected_first_offset: 1}

  - name: key_with_other_events_is_refused
    setup: [{create_stream: {name: s, data_class: NonPHI}}, {open_producer: {save_producer_id: p}}]
    steps:
      - append_with_key: {stream: s, events: [a], producer_id: $p, sequence: 1}
      - append_with_key: {stream: s, events: [b], producer_id: $p, sequence: 1, expected_error: INVALID_ARGUMENT}
      - read: {stream: s, expected_events: [a]}

  - name: each_producer_has_an_id_of_its_own
    steps:
      - open_producer: {save_producer_id: p}
      - open_producer: {expected_producer_id_at_least: $p+1}

  # --- Read -----------------------------------------------------------------------------------------
  - name: read_from_the_middle
    setup: [{create_stream: {name: s, data_class: NonPHI}}, {append: {stream: s, events: [a, b, c]}}, {append: {stream: s, events: [d, e]}}]
    steps:
      - read: {stream: s, from_offset: 1, max_events: 1, expected_events: [b], expected_offsets: [1]}
      - read: {stream: s, from_offset: 2, max_events: 2, expected_events: [c, d], expected_offsets: [2, 3]}
      - read: {stream: s, from_offset: 4, expected_events: [e], expected_offsets: [4]}

  - name: read_at_the_end
    setup: [{create_stream: {name: s, data_class: NonPHI}}]
    steps:
      - read: {stream: s, expected_count: 0, expected_events: [], expected_offsets: []}
      - append: {stream: s, events: [a]}
      - read: {stream: s, from_offset: 1, expected_count: 0}
      - read_all: {stream: s, from_offset: 1, expected_count: 0}

  - name: read_beyond_the_end
    setup: [{create_stream: {name: s, data_class: NonPHI}}, {append: {stream: s, events: [a, b]}}]
    steps:
      - read: {stream: s, from_offset: 3, expected_error: OFFSET_OUT_OF_RANGE, expected_error_detail_contains: "2", expected_error_retryable: false}
      - read: {stream: s, from_offset: 9223372036854775807, expected_error: OFFSET_OUT_OF_RANGE}
      - subscribe: {stream: s, from_offset: 3, expected_error: OFFSET_OUT_OF_RANGE}

  - name: read_no_events
    setup: [{create_stream: {name: s, data_class: NonPHI}}]
    steps:
      - read: {stream: s, max_events: 0, expected_error: INVALID_ARGUMENT, expected_error_detail_contains: max_events}

  - name: read_stops_at_max_bytes
    setup: [{create_stream: {name: s, data_class: NonPHI}}, {append: {stream: s, events: [{copies: 5, of: {repeat: x, times: 100}}]}}]
    steps:
      - read: {stream: s, max_bytes: 1, expected_count: 1}
      - read: {stream: s, max_bytes: 200, expected_count: 2}
      - read: {stream: s, max_bytes: 100000, expected_count: 5}

  - name: read_stops_at_the_limit
    setup: [{create_stream: {name: s, data_class: NonPHI}}, {append: {stream: s, events: [{copies: 2, of: {repeat: x, times: 7000000}}]}}, {append: {stream: s, events: [{copies: 2, of: {repeat: x, times: 7000000}}]}}]
    steps:
      - read: {stream: s, expected_count: 2}
      - read_all: {stream: s, expected_count: 4}

  - name: page_through_a_stream
    setup: [{create_stream: {name: s, data_class: NonPHI}}, {append: {stream: s, events: [a, b, c]}}, {append: {stream: s, events: [d]}}, {append: {stream: s, events: [e, f, g]}}]
    steps:
      - read_all: {stream: s, page_events: 2, expected_count: 7, expected_events: [a, b, c, d, e, f, g], expected_offsets: [0, 1, 2, 3, 4, 5, 6]}
      - read_all: {stream: s, page_events: 1, from_offset: 5, expected_events: [f, g]}
      - read_all: {stream: s, page_events: 7, expected_count: 7}

  - name: page_through_many_events
    setup: [{create_stream: {name: s, data_class: NonPHI}}, {append: {stream: s, events: [{copies: 30000, of: "0123456789abcdef"}]}}]
    steps:
      - read_all: {stream: s, page_events: 7000, expected_count: 30000}
      - query: {sql: "SELECT COUNT(*), MIN(id), MAX(id), SUM(length(data)) FROM s", expected_values: [[30000, 0, 29999, 480000]]}

  - name: read_and_query_at_least_a_position
    setup: [{create_stream: {name: s, data_class: NonPHI}}, {connect: {client: other}}]
    steps:
      - append: {stream: s, events: [a], save_position: p}
      - read: {client: other, stream: s, min_position: $p, expected_events: [a]}
      - query: {client: other, sql: "SELECT COUNT(*) FROM s", min_position: $p, expected_values: [[1]]}
      - read: {stream: s, min_position: $p+1000000, timeout_ms: 200, expected_error: TIMEOUT}
      - query: {sql: "SELECT 1", min_position: $p+1000000, timeout_ms: 200, expected_error: TIMEOUT}

  - name: page_offsets_mean_the_same_everywhere
    setup: [{create_stream: {name: s, data_class: NonPHI}}, {append: {stream: s, events: [a, b, c, d, e], types: [t, t]}}]
    steps:
      - read: {stream: s, from_offset: 1, max_events: 2, expected_resume_offset: 3, expected_stream_end_offset: 5}
      - read_filtered: {stream: s, with_types: [t], max_events: 1, expected_resume_offset: 1, expected_stream_end_offset: 5}

  - name: read_backwards
    setup: [{create_stream: {name: s, data_class: PHI}}]
    steps:
      - read: {stream: s, backwards: true, expected_count: 0}
      - append: {stream: s, events: [a, bb, ""], subjects: [zoë, bob, zoë]}
      - append: {stream: s, events: [def, e], subjects: [null, bob]}
      - read: {stream: s, backwards: true, max_events: 3, expected_events: [e, def, ""], expected_offsets: [4, 3, 2], expected_subjects: [bob, null, zoë], expected_resume_offset: 2, expected_stream_end_offset: 5}
      - read: {stream: s, backwards: true, before_offset: 2, expected_offsets: [1, 0], expected_resume_offset: 0}
      - read: {stream: s, backwards: true, before_offset: 0, expected_count: 0}
      - read_filtered: {stream: s, backwards: true, with_subjects: [zoë], max_events: 1, expected_offsets: [2]}
      - read_all: {stream: s, backwards: true, page_events: 2, expected_offsets: [4, 3, 2, 1, 0]}
      - read_all: {stream: s, backwards: true, before_offset: 4, with_subjects: [bob], expected_events: [bb]}
      - read: {stream: s, backwards: true, before_offset: 6, expected_error: OFFSET_OUT_OF_RANGE, expected_error_detail_contains: before_offset}
      - read: {stream: s, backwards: true, from_offset: 1, expected_error: INVALID_ARGUMENT}
      - read: {stream: s, before_offset: 1, expected_error: INVALID_ARGUMENT}

  # --- Subscriptions --------------------------------------------------------------------------------
  - name: subscribe_from_the_start
    setup: [{create_stream: {name: s, data_class: NonPHI}}, {append: {stream: s, events: [a, b]}}, {append: {stream: s, events: [c]}}]
    steps:
      - subscribe: {stream: s}
      - next: {wanted: 3, expected_count: 3, expected_events: [a, b, c], expected_offsets: [0, 1, 2]}
      - next: {timeout_ms: 100, expected_count: 0}
      - close: {subscription: sub}

  - name: subscribe_live
    setup: [{create_stream: {name: s, data_class: NonPHI}}, {append: {stream: s, events: [old]}}]
    steps:
      - subscribe: {stream: s, from_offset: 1}
      - next: {timeout_ms: 100, expected_count: 0}
      - append: {stream: s, events: [a]}
      - next: {wanted: 1, expected_events: [a], expected_offsets: [1]}
      - append: {stream: s, events: [b, c]}
      - next: {wanted: 2, expected_events: [b, c], expected_offsets: [2, 3]}

  - name: subscribe_again_and_go_on
    setup: [{create_stream: {name: s, data_class: NonPHI}}, {append: {stream: s, events: [a, b]}}]
    steps:
      - subscribe: {stream: s}
      - next: {wanted: 2, expected_events: [a, b]}
      - close: {subscription: sub}
      - append: {stream: s, events: [c]}
      - subscribe: {stream: s, from_offset: 2, subscription: second}
      - append: {stream: s, events: [d]}
      - next: {subscription: second, wanted: 2, expected_events: [c, d], expected_offsets: [2, 3]}

  - name: two_subscriptions_of_one_stream
    setup: [{create_stream: {name: s, data_class: PHI}}, {append: {stream: s, events: [a]}}, {connect: {client: other}}]
    steps:
      - subscribe: {stream: s, subscription: one}
      - subscribe: {client: other, stream: s, subscription: two}
      - append: {stream: s, events: [b]}
      - next: {subscription: two, wanted: 2, expected_events: [a, b]}
      - next: {subscription: one, wanted: 2, expected_events: [a, b]}

  - name: subscription_carries_much_data
    setup: [{create_stream: {name: s, data_class: NonPHI}}, {append: {stream: s, events: [{copies: 20, of: {repeat: x, times: 500000}}]}}]
    steps:
      - subscribe: {stream: s}
      - append: {stream: s, events: [last]}
      - next: {wanted: 21, expected_count: 21}

  - name: closed_subscription
    setup: [{create_stream: {name: s, data_class: NonPHI}}]
    steps:
      - subscribe: {stream: s}
      - close: {subscription: sub}
      - next: {expected_error: CLOSED}

  # --- Attributes -----------------------------------------------------------------------------------
  - name: attributes_of_every_kind
    doc: Each event has its own, and an event or an append may lack any of them.
    setup:
      - create_stream: {name: s, data_class: PHI}
      - subscribe: {stream: s}
      - append: {stream: s, events: [a]}
      - append:
          stream: s
          events: [b, "", {hex: "00ff"}]
          types: [visit.created, null, visit.created]
          subjects: [null, "patient/7", "Zoë/😀"]
          event_ids: [e-1]
          times: [1772366400123456789, 0, -1]
          metadata: [null, null, '{"b": [1.50, "é"], "a": 9007199254740993}']
      - append: {stream: s, events: [e]}
    steps:
      - read: &all_attributes
          stream: s
          expected_events: [a, b, "", {hex: "00ff"}, e]
          expected_types: [null, visit.created, null, visit.created, null]
          expected_subjects: [null, null, "patient/7", "Zoë/😀", null]
          expected_event_ids: [null, e-1, null, null, null]
          expected_times: [null, 1772366400123456789, 0, -1, null]
          expected_metadata: [null, null, null, '{"b": [1.50, "é"], "a": 9007199254740993}', null]
      - read_all: *all_attributes
      - read_all: {stream: s, page_events: 2, expected_subjects: [null, null, "patient/7", "Zoë/😀", null]}
      - read: {stream: s, from_offset: 3, max_events: 1, expected_types: [visit.created], expected_event_ids: [null], expected_times: [-1]}
      - next: {wanted: 5, expected_types: [null, visit.created, null, visit.created, null], expected_times: [null, 1772366400123456789, 0, -1, null]}
      - verify: {stream: s, expected_valid: true, expected_count: 5}

  - name: attributes_at_their_limits
    setup: [{create_stream: {name: s, data_class: NonPHI}}]
    steps:
      - append: {stream: s, events: [a, b], subjects: [{repeat: x, times: 255}, ""], times: [-9223372036854775808, 9223372036854775807]}
      - read: {stream: s, expected_subjects: [{repeat: x, times: 255}, null], expected_times: [-9223372036854775808, 9223372036854775807]}
      - append: {stream: s, events: [a, b], types: [t, {repeat: x, times: 256}], expected_error: LIMIT_EXCEEDED, expected_error_detail_contains: "event 1's type"}
      - append: {stream: s, events: [a], subjects: ["a\0b"], expected_error: INVALID_ARGUMENT, expected_error_detail_contains: "event 0's subject"}
      - append: {stream: s, events: [a, b], metadata: ["{}", "[1]"], expected_error: INVALID_ARGUMENT, expected_error_detail_contains: "event 1's metadata"}
      - append: {stream: s, events: [a], metadata: ['{"a":'], expected_error: INVALID_ARGUMENT}
      - append: {stream: s, events: [c], expected_first_offset: 2}

  - name: attributes_belong_to_the_key
    doc: A repeat with the same attributes is the same append, and one with others is refused.
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - open_producer: {save_producer_id: p}
    steps:
      - append_with_key: {stream: s, events: [a], types: [t], producer_id: $p, sequence: 1, expected_first_offset: 0}
      - append_with_key: {stream: s, events: [a], types: [t], producer_id: $p, sequence: 1, expected_first_offset: 0}
      - append_with_key: {stream: s, events: [a], types: [u], producer_id: $p, sequence: 1, expected_error: INVALID_ARGUMENT}
      - append: {stream: s, events: [b], types: [u], expected_offset: 0, expected_error: OFFSET_MISMATCH}
      - read: {stream: s, expected_types: [t]}

  - name: cloud_events_in
    backends: [embedded]
    steps:
      - from_cloud_events:
          json: '{"specversion": "1.0", "id": "e-1", "source": "/desk", "type": "visit.created", "subject": "patient/7", "time": "1970-01-01T00:59:59.5+01:00", "traceparent": "00-1", "data": {"room": 7}}'
          expected_events: ['{"room": 7}']
          expected_types: [visit.created]
          expected_subjects: ["patient/7"]
          expected_event_ids: [e-1]
          expected_times: [-500000000]
          expected_metadata: ['{"source":"/desk","traceparent":"00-1"}']
      - from_cloud_events:
          json: '[{"specversion": "1.0", "id": "1", "source": "/", "type": "t", "data_base64": "AP8="}, {"specversion": "1.0", "id": "2", "source": "/", "type": "t"}]'
          expected_events: [{hex: "00ff"}, ""]
          expected_event_ids: ["1", "2"]
      - from_cloud_events:
          json: '{"specversion": "1.0", "id": "1", "source": "/", "type": "t", "time": "1970-01-01T00:59:59+01"}'
          expected_times: [-1000000000]
      - from_cloud_events: {json: "[]", expected_count: 0}
      - from_cloud_events: {json: '{"specversion": "1.0", "source": "/", "type": "t"}', expected_error: INVALID_ARGUMENT, expected_error_detail_contains: "member id"}

  - name: cloud_events_out
    backends: [embedded]
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - append: {stream: s, events: ['{"room": 7}', {hex: "00ff"}], types: [visit.created], subjects: ["Zoë"], event_ids: [e-1], times: [-500000000], metadata: ['{"source": "/desk"}']}
    steps:
      - to_cloud_events:
          stream: s
          source: /s
          expected_lines:
            - '{"specversion":"1.0","id":"e-1","type":"visit.created","subject":"Zoë","time":"1969-12-31T23:59:59.500Z","source":"/desk","data":{"room": 7}}'
            - '{"specversion":"1.0","id":"1-TIME","source":"/s","type":"kimberlite.event","data_base64":"AP8="}'
      - create_stream: {name: t, data_class: NonPHI}
      - append: {stream: t, events: ["7"], metadata: ['{"source": "web"}']}
      - to_cloud_events:
          stream: t
          source: /t
          expected_lines:
            - '{"specversion":"1.0","id":"0-TIME@599c83a04aedc485","type":"kimberlite.event","source":"web","data":7}'
      - to_cloud_events: {stream: s, source: "", expected_error: INVALID_ARGUMENT}

  - name: append_with_a_request_id
    setup: [{create_stream: {name: s, data_class: NonPHI}}]
    steps:
      - append: {stream: s, events: [a, b], request_id: r, expected_repeated: false}
      - append: {stream: s, events: [a, b], request_id: r, expected_repeated: true}
      - read: {stream: s, expected_event_ids: [r/0, r/1]}
      - append: {stream: s, events: [c], request_id: r, expected_error: EVENT_ID_CONFLICT}
      - append: {stream: s, events: [a], request_id: r, expected_error: EVENT_ID_CONFLICT}
      - append: {stream: s, events: [c], event_ids: [own], request_id: q, expected_error: INVALID_ARGUMENT}

  - name: read_checks_its_history
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - append: {stream: s, events: [a, b], save_timestamp_ns: t}
    steps:
      - read: {stream: s, from_offset: 1, last_timestamp_ns: $t, expected_events: [b]}
      - read: {stream: s, from_offset: 1, last_timestamp_ns: $t+1000, expected_error: OFFSET_OUT_OF_RANGE}

  - name: attributes_in_sql
    doc: They are hidden columns, and an alias that would hide one in a condition is rejected.
    setup:
      - create_stream: {name: s, data_class: PHI}
      - append: {stream: s, events: ['{"type": "old"}'], save_position: p1}
      - append: {stream: s, events: [b, c], types: [t, t], subjects: ["Zoë"], event_ids: [null, e-2], times: [-1, 1772366400123456789], metadata: ['{"n": 7}']}
    steps:
      - query:
          sql: "SELECT type, subject, event_id, time, time_ns, metadata ->> '$.n' AS n FROM s"
          expected_columns: [type, subject, event_id, time, time_ns, "n"]
          expected_values: [[null, null, null, null, null, null], [t, "Zoë", null, -1, -1, 7], [t, null, e-2, 1772366400, 1772366400123456789, null]]
      - query: {sql: "SELECT * FROM s WHERE subject = ?", params: ["Zoë"], expected_columns: [id, timestamp, data], expected_rows: 1}
      - query: {sql: "SELECT id FROM s WHERE type = 't' AND time >= ?", params: ["2026-03-01"], expected_values: [[2]]}
      - query: {sql: "SELECT count(*), count(type) FROM s", at_position: $p1, expected_values: [[1, 0]]}
      - query: {sql: "SELECT text ->> '$.type' AS type FROM s WHERE type = 'old'", expected_error: QUERY_SYNTAX, expected_error_detail_contains: ambiguous}

  - name: fields_of_a_later_version
    doc: A field that may be ignored is skipped; any other is refused with the cure.
    backends: [embedded]
    setup: [{connect: {client: later, addresses: ["later:optional_field"]}}]
    steps:
      - stream_info: {client: later, name: s, save_stream_id: s}
      - read: {client: later, stream: $s, expected_events: [a, b], expected_types: [x, y]}
      - read_filtered: {client: later, stream: $s, with_types: [y], expected_offsets: [1], expected_written_by: [null]}
      - verify: {client: later, stream: $s, expected_valid: true, expected_count: 2}
      - connect: {client: newer, addresses: ["later:required_field"], expected_error: VERSION_MISMATCH}

  # --- Filters ----------------------------------------------------------------------------------------

  - name: filtered_reads
    doc: Any of the types and any of the subjects; the next read begins behind what did not pass.
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - append: {stream: s, events: [a, b, c, d], types: [x, y, x, z], subjects: [p/1, p/1, p/2, p/2]}
      - append: {stream: s, events: [e]}
      - append: {stream: s, events: [f, g], types: [x, y], subjects: [p/ü, null], times: [-5000000000, null], save_position: p}
    steps:
      - read_filtered: {stream: s, with_types: [x], expected_offsets: [0, 2, 5], expected_events: [a, c, f], expected_subjects: [p/1, p/2, p/ü], expected_times: [null, null, -5000000000], expected_resume_offset: 7}
      - read_filtered: {stream: s, with_types: [x, z], with_subjects: [p/2], expected_offsets: [2, 3], expected_streams: [s, s]}
      - read_filtered: {stream: s, with_subjects: [p/ü], expected_events: [f], expected_positions: [$p], expected_acting_for: [null]}
      - read_filtered: {stream: s, with_types: [x], from_offset: 1, max_events: 1, expected_offsets: [2]}
      - read_filtered: {stream: s, with_types: [X], expected_count: 0, expected_resume_offset: 7}
      - read_all: {stream: s, with_types: [y, z], page_events: 1, expected_offsets: [1, 3, 6], expected_events: [b, d, g]}
      - read_filtered: {stream: s, with_types: [x], from_offset: 8, expected_error: OFFSET_OUT_OF_RANGE}
      - read_filtered: {stream: s, with_types: [""], expected_error: INVALID_ARGUMENT}
      - read_filtered: {stream: s, with_subjects: [{repeat: x, times: 256}], expected_error: LIMIT_EXCEEDED}

  - name: filtered_subscription
    setup:
      - create_stream: {name: s, data_class: PHI}
      - append: {stream: s, events: [a, b], subjects: [p/1, p/2]}
    steps:
      - subscribe: {stream: s, with_subjects: [p/2]}
      - next: {expected_offsets: [1], expected_events: [b]}
      - append: {stream: s, events: [c, d], subjects: [p/1, p/3]}
      - append: {stream: s, events: [e], subjects: [p/2]}
      - next: {expected_offsets: [4], expected_subjects: [p/2], expected_streams: [s]}
      - place: {expected_next_offset: 5}
      - query: {sql: "SELECT text ->> 'subjects' FROM _audit WHERE text ->> 'event' = 'access_started'", expected_values: [['["p/2"]']]}

  # --- Who wrote it, and for whom ---------------------------------------------------------------------

  - name: acting_for_a_person
    setup:
      - create_stream: {name: s, data_class: PHI}
      - acting_for: {user: dr. Öz, purpose: treatment, as: oz}
      - acting_for: {user: ann, as: ann}
    steps:
      - append: {client: oz, stream: s, events: [a], types: [x]}
      - append: {client: ann, stream: s, events: [b]}
      - append: {stream: s, events: [c]}
      - read: {client: oz, stream: s, expected_events: [a, b, c]}
      - read: {client: ann, stream: s, expected_count: 3}
      - read: {client: ann, stream: s, expected_count: 3}
      - query: {sql: "SELECT text ->> 'acting_for', text ->> 'purpose' FROM _audit WHERE text ->> 'event' = 'access_started'", expected_values: [[dr. Öz, treatment], [ann, null]]}
      - follow: {client: ann}
      - close: {client: ann}
      - next: {wanted: 3, expected_acting_for: [dr. Öz, ann, null], expected_purposes: [treatment, null, null]}
      - verify: {stream: s, expected_valid: true}
      - acting_for: {user: "", as: nobody, expected_error: INVALID_ARGUMENT}
      - acting_for: {user: ann, purpose: {repeat: x, times: 256}, as: nobody, expected_error: LIMIT_EXCEEDED}
      - close: {}
      - read: {client: oz, stream: s, expected_error: CLOSED}

  - name: written_by_the_principal
    backends: [server]
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - connect: {client: w, token: writer}
    steps:
      - append: {client: w, stream: s, events: [a]}
      - append: {stream: s, events: [b]}
      - append: {client: w, stream: s, events: [c], types: [x]}
      - follow: {}
      - next: {wanted: 3, expected_written_by: [writer, admin, writer]}

  - name: written_by_the_local_program
    backends: [embedded]
    setup: [{create_stream: {name: s, data_class: NonPHI}}]
    steps:
      - append: {stream: s, events: [a]}
      - follow: {}
      - next: {expected_written_by: [local]}

  # --- Transactions -----------------------------------------------------------------------------------

  - name: transaction
    doc: All appends have one position, and each goes on where its stream ends.
    setup:
      - create_stream: {name: a, data_class: NonPHI}
      - create_stream: {name: b, data_class: NonPHI}
      - create_stream: {name: c, data_class: NonPHI}
      - append: {stream: b, events: [x]}
    steps:
      - transact: {streams: [b, a], counts: [2, 1], offsets: [1, null], events: [b1, b2, a0], types: [null, t, u], unchanged_streams: [c], unchanged_offsets: [0], expected_first_offsets: [1, 0], save_position: p}
      - read: {stream: a, expected_events: [a0], expected_types: [u]}
      - read: {stream: b, expected_events: [x, b1, b2], expected_types: [null, null, t]}
      - query: {sql: "SELECT (SELECT count(*) FROM a), (SELECT count(*) FROM b)", at_position: $p-1, expected_values: [[0, 1]]}
      - follow: {from_position: $p}
      - next: {wanted: 3, expected_streams: [a, b, b], expected_positions: [$p, $p, $p]}
      - verify: {stream: b, expected_valid: true, expected_count: 3}

  - name: transaction_refused
    doc: A condition or an append that fails leaves every stream as it was.
    setup:
      - create_stream: {name: a, data_class: NonPHI}
      - create_stream: {name: b, data_class: NonPHI}
      - append: {stream: b, events: [x]}
    steps:
      - transact: {streams: [a], counts: [1], events: [y], unchanged_streams: [b], unchanged_offsets: [0], expected_error: OFFSET_MISMATCH, expected_error_detail_contains: unchanged}
      - transact: {streams: [a, b], counts: [1, 1], offsets: [0, 2], events: [y, z], expected_error: OFFSET_MISMATCH}
      - transact: {streams: [a, 999999], counts: [1, 1], events: [y, z], expected_error: STREAM_NOT_FOUND}
      - transact: {streams: [a, a], counts: [1, 1], events: [y, z], expected_error: INVALID_ARGUMENT}
      - transact: {streams: [a, b], counts: [1, 0], events: [y], expected_error: INVALID_ARGUMENT}
      - transact: {streams: [], counts: [], events: [], expected_error: INVALID_ARGUMENT}
      - stream_info: {stream: a, expected_next_offset: 0}
      - stream_info: {stream: b, expected_next_offset: 1}

  - name: transaction_with_key
    setup:
      - create_stream: {name: a, data_class: NonPHI}
      - create_stream: {name: b, data_class: NonPHI}
      - append: {stream: b, events: [x]}
      - open_producer: {save_producer_id: id}
    steps:
      - transact: {producer_id: $id, sequence: 1, streams: [a, b], counts: [1, 1], offsets: [0, 1], events: [y, z], save_position: p}
      - append: {stream: a, events: [later]}
      - transact: {producer_id: $id, sequence: 1, streams: [a, b], counts: [1, 1], offsets: [0, 1], events: [y, z], expected_first_offsets: [0, 1], expected_position: $p}
      - transact: {producer_id: $id, sequence: 1, streams: [b, a], counts: [1, 1], events: [y, z], expected_error: INVALID_ARGUMENT}
      - read: {stream: a, expected_events: [y, later]}

  # --- Idempotent appends and subject conditions ----------------------------------------------------
  - name: idempotent_append
    doc: A repeat from any client returns the first result, and any other use of an id is a conflict.
    setup:
      - connect: {client: other}
      - create_stream: {name: s, data_class: NonPHI, save_stream_id: s}
      - create_stream: {name: t, data_class: NonPHI}
      - append: {stream: s, events: [x]}
    steps:
      - append: {stream: s, events: [a, b], event_ids: [e1, e2], idempotent: true, expected_offset: 1, save_position: p, save_timestamp_ns: at}
      - append: {client: other, stream: s, events: [a, b], event_ids: [e1, e2], idempotent: true, expected_offset: 1, expected_first_offset: 1, expected_count: 2, expected_position: $p, expected_timestamp_ns: $at}
      - append: {stream: s, events: [a, c], event_ids: [e1, e2], idempotent: true, expected_error: EVENT_ID_CONFLICT, expected_error_retryable: false, expected_error_stream_id: $s}
      - append: {stream: s, events: [b, c], event_ids: [e2, e3], idempotent: true, expected_error: EVENT_ID_CONFLICT}
      - append: {stream: s, events: [c], idempotent: true, expected_error: INVALID_ARGUMENT, expected_error_stream_id: 0}
      - append: {stream: s, events: [c, c], event_ids: [e3, e3], idempotent: true, expected_error: INVALID_ARGUMENT}
      - append: {stream: t, events: [c], event_ids: [e1], idempotent: true, expected_first_offset: 0}
      - append: {stream: s, events: [a], event_ids: [e1], expected_first_offset: 3}
      - read: {stream: s, expected_events: [x, a, b, a]}

  - name: repeats_are_reported
    doc: A retry by key is the same write, so only a match by event id is a repeat.
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - create_stream: {name: t, data_class: NonPHI}
      - open_producer: {save_producer_id: id}
    steps:
      - append: {stream: s, events: [x], expected_repeated: false}
      - append_with_key: {producer_id: $id, sequence: 1, stream: s, events: [a], event_ids: [e1], idempotent: true, expected_repeated: false}
      - append_with_key: {producer_id: $id, sequence: 1, stream: s, events: [a], event_ids: [e1], idempotent: true, expected_repeated: false}
      - append: {stream: s, events: [a], event_ids: [e1], idempotent: true, expected_repeated: true, expected_first_offset: 1}
      - transact: {streams: [s, t], counts: [1, 1], events: [b, c], event_ids: [e2, e3], idempotent: true, expected_repeated: false}
      - transact: {streams: [s, t], counts: [1, 1], events: [b, c], event_ids: [e2, e3], idempotent: true, expected_repeated: true, expected_first_offsets: [2, 0]}

  - name: a_retry_with_another_trace_context_is_a_repeat
    backends: [embedded]  # WebAssembly has no tracing
    setup:
      - create_stream: {name: s, data_class: NonPHI}
    steps:
      - append: {stream: s, events: [a, b], event_ids: [e1, e2], metadata: ['{"n":1}', '{"traceparent":"mine"}'], idempotent: true, traceparent: "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01", expected_repeated: false}
      - append: {stream: s, events: [a, b], event_ids: [e1, e2], metadata: ['{"n":1}', '{"traceparent":"mine"}'], idempotent: true, traceparent: "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01", expected_repeated: true}
      - transact: {streams: [s], counts: [1], events: [c], event_ids: [e3], idempotent: true, traceparent: "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01", expected_repeated: false}
      - transact: {streams: [s], counts: [1], events: [c], event_ids: [e3], idempotent: true, expected_repeated: true}
      - append: {stream: s, events: [d], traceparent: "00-1", expected_error: INVALID_ARGUMENT, expected_error_detail_contains: traceparent}
      - read:
          stream: s
          expected_metadata:
            - '{"n":1,"traceparent":"00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"}'
            - '{"traceparent":"mine"}'
            - '{"traceparent":"00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"}'

  - name: repeats_compare_metadata_by_value
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - append: {stream: s, events: [a, b], event_ids: [e1, e2], metadata: ['{"b":1,"a":{"y":2,"x":3}}', null]}
    steps:
      - append: {stream: s, events: [a, b], event_ids: [e1, e2], metadata: ['{"a": {"x": 3, "y": 2}, "b": 1}', '{"traceparent":"t"}'], idempotent: true, expected_repeated: true}
      - append: {stream: s, events: [a], event_ids: [e1], metadata: ['{"b":1,"a":{"y":3,"x":2}}'], idempotent: true, expected_error: EVENT_ID_CONFLICT}
      - read: {stream: s, expected_metadata: ['{"b":1,"a":{"y":2,"x":3}}', null]}

  - name: append_creates_its_stream
    doc: The data class is checked whether or not the client has cached the name.
    setup:
      - connect: {client: other}
    steps:
      - append: {stream: s, events: [a], create_stream: PHI, expected_offset: 0, expected_first_offset: 0}
      - append: {stream: s, events: [x], create_stream: NonPHI, expected_error: STREAM_EXISTS}
      - append: {client: other, stream: s, events: [x], create_stream: NonPHI, expected_error: STREAM_EXISTS}
      - append: {client: other, stream: s, events: [b], event_ids: [e1], idempotent: true, create_stream: PHI, expected_first_offset: 1}
      - stream_info: {name: s, expected_data_class: PHI, save_stream_id: id}
      - append: {stream: $id, events: [x], create_stream: PHI, expected_error: INVALID_ARGUMENT}
      - read: {stream: $id, expected_events: [a, b]}
      - append: {stream: t, events: [c], create_stream: Deidentified}
      - stream_info: {name: t, expected_data_class: Deidentified, expected_next_offset: 1}

  - name: subject_conditions
    doc: Only a newer event of the same subject is a conflict, and a retry ignores stale conditions.
    setup:
      - create_stream: {name: s, data_class: PHI, save_stream_id: s}
      - open_producer: {save_producer_id: producer}
    steps:
      - append: {stream: s, events: [a], subjects: [zoë], condition_subjects: [zoë], condition_offsets: [0]}
      - append: {stream: s, events: [b], subjects: [bob], condition_subjects: [bob], condition_offsets: [0]}
      - append: {stream: s, events: [x], condition_subjects: [cy, zoë], condition_offsets: [0, 0], expected_error: OFFSET_MISMATCH, expected_error_stream_id: $s}
      - append_with_key: {producer_id: $producer, sequence: 1, stream: s, events: [c], subjects: [zoë], condition_subjects: [zoë], condition_offsets: [1], expected_first_offset: 2}
      - append_with_key: {producer_id: $producer, sequence: 1, stream: s, events: [c], subjects: [zoë], condition_subjects: [zoë], condition_offsets: [1], expected_first_offset: 2}
      - append_with_key: {producer_id: $producer, sequence: 2, stream: s, events: [x], condition_subjects: [zoë], condition_offsets: [1], expected_error: OFFSET_MISMATCH}
      - append: {stream: s, events: [x], condition_subjects: [zoë], condition_offsets: [4], expected_error: OFFSET_OUT_OF_RANGE}
      - append: {stream: s, events: [x], condition_subjects: [""], condition_offsets: [0], expected_error: INVALID_ARGUMENT}
      - append: {stream: s, events: [x], expected_offset: 0, expected_error: OFFSET_MISMATCH, expected_error_stream_id: $s}
      - read: {stream: s, expected_events: [a, b, c]}

  - name: idempotent_and_conditional_transaction
    doc: A condition may name a stream that is not written, and a repeat succeeds after it has become stale.
    setup:
      - create_stream: {name: a, data_class: NonPHI}
      - create_stream: {name: b, data_class: NonPHI, save_stream_id: b}
      - create_stream: {name: holds, data_class: NonPHI, save_stream_id: holds}
      - append: {stream: b, events: [x]}
    steps:
      - transact: {streams: [a, b], counts: [1, 1], events: [out, in], event_ids: [t1, t1], idempotent: true, condition_streams: [holds], condition_subjects: [ann], condition_offsets: [0], expected_first_offsets: [0, 1], save_position: p}
      - append: {stream: holds, events: [frozen], subjects: [ann]}
      - transact: {streams: [a, b], counts: [1, 1], events: [out, in], event_ids: [t1, t1], idempotent: true, condition_streams: [holds], condition_subjects: [ann], condition_offsets: [0], expected_first_offsets: [0, 1], expected_position: $p}
      - transact: {streams: [a, b], counts: [1, 1], events: [out, in], condition_streams: [holds], condition_subjects: [ann], condition_offsets: [0], expected_error: OFFSET_MISMATCH, expected_error_stream_id: $holds}
      - transact: {streams: [a, b], counts: [1, 1], events: [out, in], event_ids: [t2, t1], idempotent: true, expected_error: EVENT_ID_CONFLICT, expected_error_stream_id: $b}
      - read: {stream: a, expected_events: [out]}

  # --- Following --------------------------------------------------------------------------------------

  - name: resuming_checks_the_last_event
    doc: A saved start is rejected if its event's commit time is unknown, or if it would skip a later event.
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - append: {stream: s, events: [a], types: [x], save_position: p, save_timestamp_ns: t}
      - append: {stream: s, events: [b], types: [y]}
      - append: {stream: s, events: [c], types: [x], save_position: q}
    steps:
      - subscribe: {stream: s, from_offset: 1, last_timestamp_ns: $t}
      - next: {wanted: 2, expected_events: [b, c]}
      - subscribe: {subscription: filtered, stream: s, from_offset: 2, with_types: [x], last_timestamp_ns: $t}
      - next: {subscription: filtered, expected_events: [c]}
      - follow: {subscription: all, from_position: $p, from_stream: s, from_offset: 1, last_timestamp_ns: $t}
      - next: {subscription: all, wanted: 2, expected_events: [b, c]}
      - subscribe: {subscription: lost, stream: s, from_offset: 1, last_timestamp_ns: 7, expected_error: OFFSET_OUT_OF_RANGE, expected_error_detail_contains: last_timestamp_ns is 7}
      - subscribe: {subscription: lost, stream: s, from_offset: 2, with_types: [y], last_timestamp_ns: $t, expected_error: OFFSET_OUT_OF_RANGE, expected_error_detail_contains: would skip}
      - follow: {subscription: lost, from_position: $q, last_timestamp_ns: $t, expected_error: OFFSET_OUT_OF_RANGE, expected_error_detail_contains: would skip}
      - reader: {subscription: lost, name: r, last_timestamp_ns: 7, expected_error: OFFSET_OUT_OF_RANGE}

  - name: follow_in_one_order
    doc: Live and replayed the order is the same, new streams join, and a place resumes within a position.
    setup:
      - create_stream: {name: a, data_class: NonPHI}
      - follow: {subscription: live}
      - create_stream: {name: b, data_class: PHI}
    steps:
      - append: {stream: b, events: [b0]}
      - append: {stream: a, events: [a0, a1], save_position: p}
      - append: {stream: b, events: [b1]}
      - next: {subscription: live, wanted: 4, expected_events: [b0, a0, a1, b1], expected_offsets: [0, 0, 1, 1], expected_streams: [b, a, a, b]}
      - follow: {subscription: replay}
      - next: {subscription: replay, wanted: 4, expected_events: [b0, a0, a1, b1]}
      - follow: {subscription: within, from_position: $p, from_stream: a, from_offset: 1}
      - next: {subscription: within, wanted: 2, expected_events: [a1, b1]}
      - place: {subscription: within, expected_position_at_least: $p+1}
      - follow: {subscription: new, from_now: true}
      - append: {stream: a, events: [a2]}
      - next: {subscription: new, expected_events: [a2]}
      - follow: {from_position: 999999999, expected_error: OFFSET_OUT_OF_RANGE}

  - name: subscribe_from_now
    setup:
      - create_stream: {name: a, data_class: NonPHI}
      - append: {stream: a, events: [a0, a1], types: [t, t]}
    steps:
      - subscribe: {stream: a, from_now: true}
      - subscribe: {stream: a, from_now: true, with_types: [t], subscription: filtered}
      - place: {expected_next_offset: 2}
      - append: {stream: a, events: [a2, a3], types: [u, t]}
      - next: {wanted: 2, expected_events: [a2, a3]}
      - next: {subscription: filtered, expected_events: [a3]}
      - subscribe: {stream: a, from_now: true, from_offset: 1, subscription: both, expected_error: INVALID_ARGUMENT}

  - name: bounded_follow
    doc: It ends by itself, even if its last events do not match, and its place continues without a gap.
    setup:
      - create_stream: {name: a, data_class: NonPHI}
      - create_stream: {name: b, data_class: PHI}
    steps:
      - append: {stream: a, events: [a0, a1], save_position: first}
      - append: {stream: b, events: [b0], save_position: second}
      - follow: {until_now: true}
      - append: {stream: a, events: [a2]}
      - take: {wanted: 3, expected_events: [a0, a1, b0]}
      - take: {expected_error: CLOSED}
      - take: {expected_error: CLOSED}
      - follow: {subscription: rest, prefix: a, from_position: $first, from_stream: a, from_offset: 1, until_position: $second}
      - next: {subscription: rest, expected_events: [a1]}
      - take: {subscription: rest, expected_error: CLOSED}
      - place: {subscription: rest, expected_position: $second+1, expected_next_offset: 0}
      - follow: {subscription: empty, from_position: $second+1, until_position: $first}
      - take: {subscription: empty, expected_error: CLOSED}
      - follow: {subscription: future, until_position: 999999999, expected_error: OFFSET_OUT_OF_RANGE}
      - subscribe: {subscription: one, stream: a, until_now: true, expected_error: INVALID_ARGUMENT}

  - name: bounded_reader_commits_after_its_end
    setup:
      - create_stream: {name: a, data_class: NonPHI}
      - append: {stream: a, events: [a0]}
    steps:
      - reader: {name: nightly, until_now: true}
      - append: {stream: a, events: [a1]}
      - next: {expected_events: [a0]}
      - take: {expected_error: CLOSED}
      - commit: {event: 0}
      - close: {subscription: sub}
      - reader: {name: nightly, until_now: true, subscription: again}
      - next: {subscription: again, expected_events: [a1]}

  - name: follow_some
    setup:
      - create_stream: {name: Order-1, data_class: NonPHI}
      - create_stream: {name: order-2, data_class: Deidentified}
      - create_stream: {name: visits, data_class: PHI}
      - append: {stream: Order-1, events: [a, b], types: [x, y]}
      - append: {stream: visits, events: [c], types: [x], subjects: [p/1]}
      - append: {stream: order-2, events: [d], types: [x]}
      - connect: {client: other, tenant: 2}
      - create_stream: {client: other, name: order-3, data_class: NonPHI}
      - append: {client: other, stream: order-3, events: [foreign], types: [x]}
      - append: {stream: order-2, events: [e], types: [y]}
    steps:
      - follow: {subscription: orders, prefix: order-}
      - next: {subscription: orders, wanted: 4, expected_events: [a, b, d, e]}
      - follow: {subscription: classes, data_classes: [PHI, Deidentified], with_types: [x]}
      - next: {subscription: classes, wanted: 2, expected_events: [c, d], expected_subjects: [p/1, null]}

  - name: named_reader
    doc: It goes on after the last commit, also within one append, and has one owner.
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - append: {stream: s, events: [a, b, c]}
      - connect: {client: standby}
    steps:
      - reader: {name: billing}
      - next: {wanted: 3, expected_events: [a, b, c]}
      - commit: {event: 1}
      - commit: {event: 0}
      - list_readers: {expected_names: [billing], expected_lag_events: [1]}
      - close: {subscription: sub}
      - reader: {client: standby, name: billing, subscription: second}
      - next: {subscription: second, expected_events: [c], expected_offsets: [2]}
      - close: {client: standby}
      - reader: {name: billing, subscription: third}
      - next: {subscription: third, expected_events: [c]}
      - delete_reader: {name: billing}
      - commit: {subscription: third, event: 0, expected_error: READER_TAKEN, expected_error_retryable: false}
      - list_readers: {expected_names: []}
      - reader: {name: billing, subscription: anew, from_now: true}
      - append: {stream: s, events: [d]}
      - next: {subscription: anew, expected_events: [d]}
      - reader: {name: "", expected_error: INVALID_ARGUMENT}

  - name: reader_rejects_a_gap
    doc: A wider prefix that covers passed events needs a rewind, or accept_gap.
    setup:
      - create_stream: {name: x-a, data_class: NonPHI}
      - create_stream: {name: x-b, data_class: NonPHI}
      - append: {stream: x-b, events: [b0]}
      - append: {stream: x-a, events: [a0]}
    steps:
      - reader: {name: billing, prefix: x-a}
      - next: {expected_events: [a0]}
      - commit: {event: 0}
      - close: {subscription: sub}
      - reader: {subscription: wider, name: billing, prefix: x-, expected_error: OFFSET_OUT_OF_RANGE}
      - append: {stream: x-b, events: [b1]}
      - reader: {subscription: accepting, name: billing, prefix: x-, accept_gap: true}
      - next: {subscription: accepting, expected_events: [b1]}

  - name: reader_rejects_an_added_type
    doc: A type with passed events needs a rewind. A type without any needs nothing.
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - append: {stream: s, events: [a], types: [refunded], save_position: missed}
      - append: {stream: s, events: [b], types: [paid]}
    steps:
      - reader: {name: revenue, with_types: [paid]}
      - next: {expected_events: [b]}
      - commit: {event: 0}
      - close: {subscription: sub}
      - append: {stream: s, events: [c], types: [voided]}
      - reader: {subscription: new, name: revenue, with_types: [paid, voided]}
      - next: {subscription: new, expected_events: [c]}
      - close: {subscription: new}
      - reader: {subscription: wider, name: revenue, with_types: [paid, refunded], expected_error: OFFSET_OUT_OF_RANGE, expected_error_reason: 18}
      - reader: {subscription: all, name: revenue, expected_error: OFFSET_OUT_OF_RANGE}
      - rewind_reader: {name: revenue, to_position: $missed}
      - reader: {subscription: rewound, name: revenue, with_types: [paid, refunded]}
      - next: {subscription: rewound, wanted: 2, expected_events: [a, b]}

  - name: empty_lists_are_rejected
    doc: A list of types or subjects that is given but empty is rejected, and creates no reader.
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - append: {stream: s, events: [a], types: [paid], subjects: [p]}
    steps:
      - read_filtered: {stream: s, with_subjects: [], expected_error: INVALID_ARGUMENT, expected_error_detail_contains: is empty}
      - read_filtered: {stream: s, with_subjects: [""], expected_error: INVALID_ARGUMENT}
      - read_filtered: {stream: s, with_types: [], backwards: true, expected_error: INVALID_ARGUMENT}
      - read_all: {stream: s, with_subjects: [], expected_error: INVALID_ARGUMENT}
      - subscribe: {stream: s, with_subjects: [], expected_error: INVALID_ARGUMENT}
      - follow: {prefix: s, with_subjects: [], expected_error: INVALID_ARGUMENT}
      - reader: {name: r, with_types: [], expected_error: INVALID_ARGUMENT}
      - list_readers: {expected_names: []}

  - name: empty_stream_filters_are_rejected
    doc: So is an empty prefix or list of classes, and an empty list in addition to another one.
    steps:
      - follow: {prefix: "", expected_error: INVALID_ARGUMENT, expected_error_detail_contains: is empty}
      - reader: {name: r, prefix: "", expected_error: INVALID_ARGUMENT}
      - follow: {data_classes: [], expected_error: INVALID_ARGUMENT}
      - follow: {with_types: [paid], with_subjects: [], expected_error: INVALID_ARGUMENT}

  - name: rewind_reader
    doc: A rewound reader has its backlog again, and its previous owner cannot commit.
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - append: {stream: s, events: [a, b, c]}
    steps:
      - reader: {name: billing}
      - next: {wanted: 3, expected_events: [a, b, c]}
      - commit: {event: 1}
      - group_status: {name: billing, expected_lag_events: 1}
      - rewind_reader: {name: billing}
      - commit: {event: 2, expected_error: READER_TAKEN}
      - group_status: {name: billing, expected_lag_events: 3}
      - rewind_reader: {name: billing, to_position: 1000000000, expected_error: OFFSET_OUT_OF_RANGE}
      - rewind_reader: {name: missing, expected_error: INVALID_ARGUMENT}
      - replay_parked: {name: billing, expected_error: INVALID_ARGUMENT}
      - discard_parked: {name: missing, expected_error: INVALID_ARGUMENT}

  - name: named_reader_has_one_owner
    setup: [{reader: {name: billing, prefix: order-}}]
    steps:
      - list_readers: {expected_active: [true], expected_lag_events: [0]}
      - reader: {name: billing, subscription: second, timeout_ms: 1500, expected_error: READER_TAKEN}

  - name: named_reader_of_another_principal
    backends: [server]
    setup: [{connect: {client: r, token: reader}}, {connect: {client: w, token: writer}}]
    steps:
      - reader: {client: r, name: billing}
      - reader: {client: w, name: billing, subscription: other, expected_error: PERMISSION_DENIED}
      - delete_reader: {client: w, name: billing, expected_error: PERMISSION_DENIED}
      - delete_reader: {name: billing}
      - transact: {client: r, streams: [1], counts: [1], events: [a], expected_error: PERMISSION_DENIED}

  # --- The consumer contract --------------------------------------------------------------------------
  - name: pages_hold_whole_transactions
    doc: The transaction is larger than both a page and the flow control window.
    setup:
      - connect: {client: small, options: {subscription_buffer_bytes: 262144}}
      - create_stream: {name: a, data_class: NonPHI}
      - create_stream: {name: b, data_class: NonPHI}
      - transact: {streams: [a, b], counts: [1, 1], events: [{repeat: x, times: 1100000}, {repeat: y, times: 300000}]}
    steps:
      - follow: {client: small}
      - next: {expected_streams: [a, b]}

  - name: loops_see_transaction_ends
    setup:
      - create_stream: {name: a, data_class: NonPHI}
      - create_stream: {name: b, data_class: NonPHI}
      - transact: {streams: [a, b], counts: [2, 1], events: [a0, a1, b0]}
      - transact: {streams: [a, b], counts: [1, 1], events: [a2, b1]}
    steps:
      - follow: {}
      - take: {wanted: 2, expected_events: [a0, a1], expected_transaction_ends: [false, false]}
      - take: {wanted: 3, expected_events: [b0, a2, b1], expected_transaction_ends: [true, false, true]}

  - name: caught_up_after_the_last_old_event
    setup: [{create_stream: {name: s, data_class: NonPHI}}, {append: {stream: s, events: [a, b, c]}}]
    steps:
      - subscribe: {stream: s}
      - take: {wanted: 2, expected_state: CatchingUp}
      - take: {expected_offsets: [2], expected_state: CaughtUp}
      - subscribe: {stream: s, from_offset: 3, subscription: idle}
      - next: {subscription: idle, timeout_ms: 10, expected_count: 0, expected_state: CaughtUp}

  - name: buffered_events_end_with_close
    setup: [{create_stream: {name: s, data_class: NonPHI}}, {append: {stream: s, events: [a, b, c]}}]
    steps:
      - reader: {name: worker}
      - take: {expected_events: [a]}
      - close: {subscription: sub}
      - take: {expected_error: CLOSED}
      - subscribe: {stream: s, subscription: second}
      - take: {subscription: second, expected_events: [a]}
      - close: {client: main}
      - take: {subscription: second, expected_error: CLOSED}

  - name: buffered_events_end_with_the_lease
    setup: [{create_stream: {name: s, data_class: NonPHI}}, {append: {stream: s, events: [a]}}]
    steps:
      - reader: {name: worker}
      - next: {expected_events: [a]}
      - append: {stream: s, events: [b, c]}
      - take: {expected_events: [b]}
      - delete_reader: {name: worker}
      - commit: {event: 0, expected_error: READER_TAKEN}
      - take: {expected_error: READER_TAKEN}

  - name: another_filter_keeps_the_backlog
    doc: Even the second attempt with the same typo does not move the reader.
    setup: [{create_stream: {name: order-1, data_class: NonPHI}}, {append: {stream: order-1, events: [a, b]}}]
    steps:
      - reader: {name: billing, prefix: order-}
      - next: {wanted: 2}
      - commit: {event: 0}
      - close: {subscription: sub}
      - reader: {name: billing, prefix: orders-, subscription: typo}
      - next: {subscription: typo, timeout_ms: 50, expected_count: 0}
      - close: {subscription: typo}
      - reader: {name: billing, prefix: orders-, subscription: again}
      - next: {subscription: again, timeout_ms: 50, expected_count: 0}
      - close: {subscription: again}
      - reader: {name: billing, prefix: order-, subscription: fixed}
      - next: {subscription: fixed, expected_events: [b]}

  # --- SQL ------------------------------------------------------------------------------------------
  - name: query_with_params
    setup: [{create_stream: {name: events, data_class: PHI}}, {append: {stream: events, events: [a, b, c]}}]
    steps: [{query: {sql: "SELECT COUNT(*) FROM events", expected_rows: 1}}]

  - name: query_columns_and_order
    setup: [{create_stream: {name: s, data_class: NonPHI}}, {append: {stream: s, events: [a, b, c]}}]
    steps:
      - query: {sql: "SELECT id AS n, data FROM s ORDER BY id DESC LIMIT 2", expected_rows: 2, expected_columns: [n, data], expected_values: [[2, {hex: "63"}], [1, {hex: "62"}]]}
      - query: {sql: "SELECT * FROM s WHERE id = 0", expected_rows: 1, expected_columns: [id, timestamp, data]}

  - name: parameters_of_every_type
    steps:
      - query:
          sql: "SELECT ?, ?, ?, ?, ?, ?"
          params: [7, text, {hex: 00ff}, true, null, 1.5]
          expected_values: [[7, text, {hex: 00ff}, 1, null, 1.5]]
      - query:
          sql: "SELECT typeof(?1), typeof(?2), typeof(?3), typeof(?4), typeof(?5), typeof(?6)"
          params: [7, text, {hex: 00ff}, false, null, 1.5]
          expected_values: [[integer, text, blob, integer, "null", real]]
      - query: {sql: "SELECT ?, ?, ?, ?", params: ["", {hex: ""}, false, "日本語"], expected_values: [["", {hex: ""}, 0, "日本語"]]}

  - name: parameters_at_their_bounds
    steps:
      - query:
          sql: "SELECT ?, ?, ?, ?"
          params: [9223372036854775807, -9223372036854775808, 9007199254740993, -1]
          expected_values: [[9223372036854775807, -9223372036854775808, 9007199254740993, -1]]
      - query: {sql: "SELECT ?, ?, ?", params: [-0.5, 1.7976931348623157e+308, 5.0e-324], expected_values: [[-0.5, 1.7976931348623157e+308, 5.0e-324]]}

  - name: parameters_by_number
    setup: [{create_stream: {name: s, data_class: NonPHI}}, {append: {stream: s, events: [a, b, c, d]}}]
    steps:
      - query: {sql: "SELECT ?2, ?1, ?2", params: [1, 2], expected_values: [[2, 1, 2]]}
      - query: {sql: "SELECT id FROM s WHERE id >= ? AND id < ? ORDER BY id", params: [1, 3], expected_values: [[1], [2]]}
      - query: {sql: "SELECT id FROM s WHERE data = ?", params: [{hex: "63"}], expected_values: [[2]]}
      - query: {sql: "SELECT id FROM s WHERE text = ?", params: [d], expected_values: [[3]]}

  - name: wrong_number_of_parameters
    steps:
      - query: {sql: "SELECT ?, ?", params: [1], expected_error: INVALID_ARGUMENT, expected_error_detail_contains: "2"}
      - query: {sql: "SELECT 1", params: [1], expected_error: INVALID_ARGUMENT}

  - name: query_without_rows
    setup: [{create_stream: {name: s, data_class: NonPHI}}]
    steps:
      - query: {sql: "SELECT id, data FROM s", expected_rows: 0, expected_values: [], expected_columns: [id, data]}

  - name: query_json
    setup: [{create_stream: {name: visits, data_class: Deidentified}}, {append: {stream: visits, events: ['{"ward": "north", "beds": 3}', '{"ward": "south", "beds": 5}', '{"ward": "north", "beds": 4}']}}]
    steps:
      - query:
          sql: SELECT data ->> 'ward' AS ward, SUM(data ->> 'beds') FROM visits GROUP BY ward ORDER BY ward
          expected_values: [[north, 7], [south, 5]]

  - name: query_groups_by_json
    setup: [{create_stream: {name: s, data_class: NonPHI}}, {append: {stream: s, events: ['{"ward": "ICU", "cost": 3}', '{"ward": "ER", "cost": 4}', '{"ward": "ICU", "cost": 5}']}}]
    steps:
      - query:
          sql: "SELECT data ->> '$.ward' AS ward, COUNT(*), SUM(data ->> '$.cost') FROM s GROUP BY ward ORDER BY ward"
          expected_columns: [ward, "COUNT(*)", "SUM(data ->> '$.cost')"]
          expected_values: [[ER, 1, 4], [ICU, 2, 8]]

  - name: query_again_with_other_parameters
    setup: [{create_stream: {name: s, data_class: NonPHI}}, {append: {stream: s, events: [a, b]}}]
    steps:
      - query: {sql: "SELECT text FROM s WHERE id = ?", params: [0], expected_values: [[a]]}
      - query: {sql: "SELECT text FROM s WHERE id = ?", params: [1], expected_values: [[b]]}
      - query: {sql: "SELECT text FROM s WHERE id = ?", params: [2], expected_rows: 0}
      - append: {stream: s, events: [c]}
      - query: {sql: "SELECT text FROM s WHERE id = ?", params: [2], expected_values: [[c]]}

  - name: query_json_of_any_event
    doc: Events that are only a number are read as written, and one that is not JSON answers NULL.
    setup: [{create_stream: {name: s, data_class: NonPHI}}, {append: {stream: s, events: ["98.6", "3123", plain, '{"id": "7"}', '{"id": 7}']}}]
    steps:
      - query: {sql: "SELECT data ->> '$' FROM s WHERE id < 3", expected_values: [[98.6], [3123], [null]]}
      - query: {sql: "SELECT id FROM s WHERE NOT json_valid(data)", expected_values: [[2]]}
      - query: {sql: "SELECT id FROM s WHERE data ->> '$.id' = ?", params: [7], expected_values: [[3], [4]]}
      - query: {sql: "SELECT id FROM s WHERE data ->> '$.id' = ?", params: ["7"], expected_values: [[3], [4]]}
      - query: {sql: "SELECT id FROM s WHERE data = ?", params: [plain], expected_values: [[2]]}

  - name: query_times_as_people_write_them
    setup: [{create_stream: {name: s, data_class: NonPHI}}, {append: {stream: s, events: [a]}}]
    steps:
      - query: {sql: "SELECT COUNT(*) FROM s WHERE timestamp > '2024-01-31'", expected_values: [[1]]}
      - query: {sql: "SELECT COUNT(*) FROM s WHERE timestamp > ?", params: ["2024-01-31T12:00:00.5+01:00"], expected_values: [[1]]}
      - query: {sql: "SELECT COUNT(*) FROM s WHERE timestamp BETWEEN '2024-01-31 10:00' AND '2024-02-01'", expected_values: [[0]]}
      - query: {sql: "SELECT COUNT(*) FROM s WHERE date(timestamp) > '2024-01-31'", expected_values: [[1]]}
      - query: {sql: "SELECT COUNT(*) FROM s WHERE timestamp > 'yesterday'", expected_error: QUERY_SYNTAX, expected_error_detail_contains: "2026-01-31"}
      - query: {sql: "SELECT COUNT(*) FROM s WHERE timestamp > ?", params: [yesterday], expected_error: INVALID_ARGUMENT, expected_error_detail_contains: "2026-01-31"}

  - name: query_joins_streams
    setup: [{create_stream: {name: a, data_class: NonPHI}}, {create_stream: {name: b, data_class: NonPHI}}, {append: {stream: a, events: [x, y]}}, {append: {stream: b, events: [y, z]}}]
    steps:
      - query: {sql: "SELECT a.id, b.id, a.text FROM a JOIN b ON a.data = b.data", expected_values: [[1, 0, y]]}

  - name: query_time_columns
    setup: [{create_stream: {name: s, data_class: NonPHI}}, {append: {stream: s, events: [a], save_timestamp_ns: t}}]
    steps:
      - query: {sql: "SELECT timestamp_ns FROM s", expected_values: [[$t]]}
      - query: {sql: "SELECT timestamp = ? / 1000000000 FROM s", params: [$t], expected_values: [[1]]}
      - query: {sql: "SELECT COUNT(*) FROM s WHERE timestamp > 1704067200", expected_values: [[1]]}
      - query: {sql: "SELECT COUNT(*) FROM s WHERE timestamp_ns > ?", params: [$t], expected_values: [[0]]}

  - name: times_in_and_out
    doc: A time of the language's own means the same moment as a parameter and as a column.
    setup: [{create_stream: {name: s, data_class: NonPHI}}, {append: {stream: s, events: [a], save_timestamp_ns: t}}]
    steps:
      - query: {sql: "SELECT timestamp * 1000000000 FROM s", save_values: written}
      - query: {sql: "SELECT timestamp FROM s WHERE timestamp > ? AND timestamp < ?", times: [$t-3600000000000, $t+3600000000000], expected_rows: 1, expected_times: $written}
      - query: {sql: "SELECT timestamp FROM s WHERE timestamp > ?", times: [$t+3600000000000], expected_rows: 0}

  - name: an_events_own_time_finds_it
    doc: A time of the language's own may be less precise than the event's; it means its whole unit.
    setup: [{create_stream: {name: s, data_class: NonPHI}}, {append: {stream: s, events: [a], save_timestamp_ns: t}}]
    steps:
      - query: {sql: "SELECT timestamp FROM s WHERE timestamp <= ? AND timestamp >= ? AND timestamp = ?", times: [$t, $t, $t], expected_rows: 1}
      - query: {sql: "SELECT timestamp FROM s WHERE timestamp > ? OR timestamp < ? OR timestamp <> ?", times: [$t, $t, $t], expected_rows: 0}
      - query: {sql: "SELECT COUNT(*) FROM s WHERE timestamp > ?", params: [1700000000000], expected_error: INVALID_ARGUMENT, expected_error_detail_contains: "1000"}

  - name: query_many_rows
    setup: [{create_stream: {name: s, data_class: NonPHI}}, {append: {stream: s, events: [{copies: 20000, of: "0123456789"}]}}]
    steps:
      - query: {sql: "SELECT id, data FROM s", expected_rows: 20000}

  - name: query_lists_streams
    setup: [{create_stream: {name: s, data_class: PHI}}]
    steps:
      - query: {sql: "SELECT name FROM _streams", expected_values: [[s]]}

  - name: query_syntax_error
    steps:
      - query: {sql: "SELEC 1", expected_error: QUERY_SYNTAX, expected_error_detail_contains: SELEC, expected_error_reason: 0, expected_error_retryable: false}
      - query: {sql: "SELECT * FROM nowhere", expected_error: QUERY_SYNTAX, expected_error_detail_contains: nowhere, expected_error_reason: 8}
      - query: {sql: "", expected_error: QUERY_SYNTAX}
      - query: {sql: "SELECT 1; SELECT 2", expected_error: QUERY_SYNTAX}

  - name: query_fails_while_it_runs
    steps:
      - query: {sql: "SELECT abs(-9223372036854775808)", expected_error: QUERY_EXECUTION, expected_error_retryable: false}
      - query: {sql: "SELECT json_extract('{', '$.a')", expected_error: QUERY_EXECUTION}
      - query: {sql: "SELECT 1", expected_values: [[1]]}

  - name: query_is_read_only
    setup: [{create_stream: {name: s, data_class: NonPHI}}, {append: {stream: s, events: [a]}}]
    steps:
      - query: {sql: "DELETE FROM s", expected_error: QUERY_EXECUTION}
      - query: {sql: "CREATE TABLE t (x)", expected_error: QUERY_EXECUTION}
      - query: {sql: "PRAGMA user_version", expected_error: QUERY_EXECUTION}
      - query: {sql: "ATTACH 'x' AS y", expected_error: QUERY_EXECUTION}
      - query: {sql: "SELECT COUNT(*) FROM s", expected_values: [[1]]}

  - name: statement_of_any_allowed_length
    steps:
      - query: {sql: {repeat: " ", times: 1048577}, expected_error: LIMIT_EXCEEDED, expected_error_detail_contains: "1048576"}

  - name: query_past_its_deadline
    steps:
      - query:
          sql: WITH RECURSIVE n(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM n) SELECT COUNT(*) FROM n
          timeout_ms: 200
          expected_error: TIMEOUT
          expected_error_retryable: false
      - query: {sql: "SELECT 1", expected_values: [[1]]}

  # --- SQL in the past ------------------------------------------------------------------------------
  - name: query_at_a_position
    setup: [{create_stream: {name: s, data_class: NonPHI, save_stream_id: id}}, {append: {stream: s, events: [a], save_position: p1}}, {append: {stream: s, events: [b, c], save_position: p2}}]
    steps:
      - query: {sql: "SELECT COUNT(*) FROM s", at_position: $p1, expected_values: [[1]], expected_position: $p1}
      - query: {sql: "SELECT COUNT(*) FROM s", at_position: $p2, expected_values: [[3]]}
      - append: {stream: s, events: [d]}
      - query: {sql: "SELECT COUNT(*) FROM s", at_position: $p2, expected_values: [[3]]}
      - query: {sql: "SELECT text FROM s WHERE id >= ? ORDER BY id", params: [1], at_position: $p2, expected_values: [[b], [c]]}
      - query: {sql: "SELECT COUNT(*) FROM s", expected_values: [[4]]}

  - name: query_at_a_position_is_one_cut_over_all_streams
    setup: [{create_stream: {name: a, data_class: NonPHI}}, {create_stream: {name: b, data_class: NonPHI}}]
    steps:
      - append: {stream: a, events: [x], save_position: p1}
      - append: {stream: b, events: [x, y], save_position: p2}
      - append: {stream: a, events: [y]}
      - query: {sql: "SELECT (SELECT COUNT(*) FROM a), (SELECT COUNT(*) FROM b)", at_position: $p1, expected_values: [[1, 0]]}
      - query: {sql: "SELECT (SELECT COUNT(*) FROM a), (SELECT COUNT(*) FROM b)", at_position: $p2, expected_values: [[1, 2]]}

  - name: query_at_a_position_to_come
    steps:
      - query: {sql: "SELECT 1", save_position: p}
      - query: {sql: "SELECT 1", at_position: $p+1000000, expected_error: INVALID_ARGUMENT}

  - name: query_at_a_time
    setup: [{create_stream: {name: s, data_class: NonPHI}}, {append: {stream: s, events: [a], save_timestamp_ns: t1, save_position: p1}}, {append: {stream: s, events: [b], save_timestamp_ns: t2, save_position: p2}}]
    steps:
      - query: {sql: "SELECT COUNT(*) FROM s", at_timestamp_ns: $t1, expected_values: [[1]], expected_position: $p1}
      - query: {sql: "SELECT COUNT(*) FROM s", at_timestamp_ns: $t2, expected_values: [[2]], expected_position: $p2}
      - query: {sql: "SELECT COUNT(*) FROM s", at_timestamp_ns: $t2-1, expected_values: [[1]]}

  - name: query_at_the_millisecond_of_the_newest_event
    setup: [{create_stream: {name: s, data_class: NonPHI}}, {append: {stream: s, events: [a], save_timestamp_ns: t}}]
    steps:
      - query: {sql: "SELECT COUNT(*) FROM s", at_timestamp_ns: $t+999999, expected_values: [[1]]}
      - append: {stream: s, events: [b]}
      - query: {sql: "SELECT COUNT(*) FROM s", at_timestamp_ns: $t+999999, expected_values: [[1]]}

  - name: read_as_of_a_time
    setup: [{create_stream: {name: s, data_class: NonPHI}}, {append: {stream: s, events: [a], save_timestamp_ns: t1, save_position: p1}}, {append: {stream: s, events: [b], save_timestamp_ns: t2}}]
    steps:
      - read: {stream: s, as_of_time_ns: $t1, expected_events: [a], expected_stream_end_offset: 1}
      - read: {stream: s, as_of_time_ns: $t2-1, backwards: true, expected_offsets: [0]}
      - read: {stream: s, as_of_time_ns: $t2, expected_events: [a, b]}
      - append: {stream: s, events: [c]}
      - read_all: {stream: s, as_of_time_ns: $t2, page_events: 1, expected_count: 2}
      - read: {stream: s, as_of_time_ns: 9000000000000000000, expected_error: INVALID_ARGUMENT}
      - read: {stream: s, as_of_time_ns: $t1, as_of: $p1, expected_error: INVALID_ARGUMENT}

  - name: read_as_of_a_moment_before_the_first_entry
    doc: No result has the position 0, which a read in Go or C would take for unset.
    setup: [{create_stream: {name: s, data_class: NonPHI}}, {append: {stream: s, events: [a], subjects: [ann]}}]
    steps:
      - query: {sql: "SELECT 1", at_position: 0, expected_position: 1}
      - query: {sql: "SELECT 1", at_timestamp_ns: 978307200000000000, expected_position: 1, save_position: early}
      - read: {stream: s, as_of: $early, expected_count: 0}
      - read: {stream: s, as_of: $early, backwards: true, expected_count: 0}
      - read_filtered: {stream: s, with_subjects: [ann], as_of: $early, expected_count: 0}
      - read: {stream: s, as_of_time_ns: 978307200000000000, expected_count: 0}

  - name: query_at_a_time_to_come
    setup: [{create_stream: {name: s, data_class: NonPHI}}]
    steps:
      - query: {sql: "SELECT COUNT(*) FROM s", at_timestamp_ns: 9000000000000000000, expected_error: INVALID_ARGUMENT}

  - name: query_before_a_stream_existed
    setup: [{create_stream: {name: a, data_class: NonPHI}}, {append: {stream: a, events: [x], save_position: p}}, {create_stream: {name: b, data_class: NonPHI}}]
    steps:
      - query: {sql: "SELECT name FROM _streams ORDER BY name", expected_values: [[a], [b]]}
      - query: {sql: "SELECT name FROM _streams ORDER BY name", at_position: $p, expected_values: [[a]]}
      - query: {sql: "SELECT * FROM b", at_position: $p, expected_error: QUERY_SYNTAX, expected_error_detail_contains: did not exist yet}
      - query: {sql: "SELECT * FROM b", at_timestamp_ns: 978307200000000000, expected_error: STREAM_NOT_FOUND, expected_error_detail_contains: "2001-01-01T00:00:00Z"}

  # --- Verify ---------------------------------------------------------------------------------------
  - name: verify_a_stream
    setup: [{create_stream: {name: s, data_class: PHI}}]
    steps:
      - verify: {stream: s, expected_valid: true, expected_count: 0, save_head: genesis}
      - stream_info: {stream: s, expected_head: $genesis}
      - append: {stream: s, events: [a, b]}
      - append: {stream: s, events: [c]}
      - verify: {stream: s, expected_valid: true, expected_count: 3, save_head: head}
      - stream_info: {stream: s, expected_head: $head, save_data_bytes: bytes}
      - verify_locally: {stream: s, expected_valid: true, expected_count: 3, expected_head: $head}
      - list_streams: {expected_next_offsets: [3], expected_data_bytes: [$bytes], expected_heads: [$head]}

  # --- Tenants --------------------------------------------------------------------------------------
  - name: tenants_see_nothing_of_each_other
    setup: [{connect: {client: two, tenant: 2}}]
    steps:
      - create_stream: {name: secret, data_class: PHI, save_stream_id: id}
      - append: {stream: secret, events: [mine]}
      - list_streams: {client: two, expected_count: 0}
      - read: {client: two, stream: $id, expected_error: STREAM_NOT_FOUND}
      - append: {client: two, stream: $id, events: [x], expected_error: STREAM_NOT_FOUND}
      - subscribe: {client: two, stream: $id, expected_error: STREAM_NOT_FOUND}
      - verify: {client: two, stream: $id, expected_error: STREAM_NOT_FOUND}
      - stream_info: {client: two, stream: $id, expected_error: STREAM_NOT_FOUND}
      - stream_info: {client: two, name: secret, expected_error: STREAM_NOT_FOUND}
      - query: {client: two, sql: "SELECT * FROM secret", expected_error: QUERY_SYNTAX}
      - query: {client: two, sql: "SELECT * FROM _streams", expected_rows: 0}
      - read: {stream: secret, expected_events: [mine]}

  - name: tenants_may_use_the_same_names
    setup: [{connect: {client: two, tenant: 2}}, {create_stream: {name: s, data_class: PHI, save_stream_id: one}}, {create_stream: {client: two, name: s, data_class: NonPHI, save_stream_id: other}}]
    steps:
      - append: {stream: $one, events: [a, b], expected_first_offset: 0}
      - append: {client: two, stream: $other, events: [c], expected_first_offset: 0}
      - query: {sql: "SELECT COUNT(*) FROM s", expected_values: [[2]]}
      - query: {client: two, sql: "SELECT text FROM s", expected_values: [[c]]}

  - name: create_and_list_tenants
    steps:
      - create_tenant: {tenant: 5, expected_created: true}
      - create_tenant: {tenant: 5, expected_created: false}
      - list_tenants: {expected_tenants_contains: 5}
      - connect: {client: five, tenant: 5}
      - create_stream: {client: five, name: s, data_class: NonPHI}
      - append: {client: five, stream: s, events: [a], expected_first_offset: 0}

  - name: tenant_zero
    steps:
      - create_tenant: {tenant: 0, expected_error: INVALID_ARGUMENT}

  - name: delete_a_tenant
    setup: [{create_tenant: {tenant: 6}}, {connect: {client: six, tenant: 6}}, {create_stream: {client: six, name: s, data_class: NonPHI}}]
    steps:
      - append: {client: six, stream: s, events: [a]}
      - delete_tenant: {tenant: 6}
      - append: {client: six, stream: s, events: [b], expected_error: TENANT_NOT_FOUND}
      - read: {client: six, stream: s, expected_error: TENANT_NOT_FOUND}
      - query: {client: six, sql: "SELECT 1", expected_error: TENANT_NOT_FOUND}
      - connect: {client: again, tenant: 6, expected_error: TENANT_NOT_FOUND}
      - delete_tenant: {tenant: 6}
      - create_tenant: {tenant: 6, expected_error: INVALID_ARGUMENT}

  - name: delete_an_unknown_tenant
    steps:
      - delete_tenant: {tenant: 9, expected_error: TENANT_NOT_FOUND}

  - name: connect_to_an_unknown_tenant
    backends: [server]
    steps:
      - connect: {client: lost, tenant: 9, expected_error: TENANT_NOT_FOUND, expected_error_retryable: false}
      - connect: {client: lost, tenant: 9, token: reader, expected_error: TENANT_NOT_FOUND}

  # --- Roles and tokens -----------------------------------------------------------------------------
  - name: reader_reads_only
    backends: [server]
    setup: [{create_stream: {name: s, data_class: PHI}}, {append: {stream: s, events: [a]}}, {connect: {client: reader, token: reader}}]
    steps:
      - read: {client: reader, stream: s, expected_events: [a]}
      - query: {client: reader, sql: "SELECT COUNT(*) FROM s", expected_values: [[1]]}
      - verify: {client: reader, stream: s, expected_valid: true}
      - list_streams: {client: reader, expected_names: [s]}
      - subscribe: {client: reader, stream: s}
      - next: {expected_events: [a]}
      - append: {client: reader, stream: s, events: [b], expected_error: PERMISSION_DENIED, expected_error_detail_contains: Writer, expected_error_reason: 0, expected_error_retryable: false}
      - create_stream: {client: reader, name: t, data_class: NonPHI, expected_error: PERMISSION_DENIED}
      - create_tenant: {client: reader, tenant: 7, expected_error: PERMISSION_DENIED}
      - query: {client: reader, sql: "SELECT * FROM _audit", expected_error: PERMISSION_DENIED}
      - stream_info: {client: reader, name: _audit, expected_error: PERMISSION_DENIED}
      - stream_info: {name: _audit, save_stream_id: audit}
      - verify: {client: reader, stream: $audit, expected_error: PERMISSION_DENIED}
      - read: {stream: s, expected_count: 1}

  - name: writer_writes_and_reads
    backends: [server]
    setup: [{connect: {client: writer, token: writer}}]
    steps:
      - create_stream: {client: writer, name: s, data_class: PHI}
      - append: {client: writer, stream: s, events: [a]}
      - read: {client: writer, stream: s, expected_events: [a]}
      - create_tenant: {client: writer, tenant: 7, expected_error: PERMISSION_DENIED, expected_error_detail_contains: Admin}
      - delete_tenant: {client: writer, tenant: 2, expected_error: PERMISSION_DENIED}
      - list_tenants: {client: writer, expected_error: PERMISSION_DENIED}

  - name: service_names_a_person
    doc: A token with require_actor reads and writes events only for a person, and its refusals are on record.
    backends: [server]
    setup:
      - connect: {client: service, token: service}
      - acting_for: {client: service, user: dr-lee, purpose: treatment, as: lee}
    steps:
      - create_stream: {client: service, name: s, data_class: PHI}
      - append: {client: service, stream: s, events: [x], expected_error: PERMISSION_DENIED, expected_error_detail_contains: acting_for, expected_error_reason: 1}
      - append: {client: lee, stream: s, events: [a], subjects: [patient/7], expected_first_offset: 0}
      - transact: {client: service, streams: [s], counts: [1], offsets: [null], events: [x], expected_error: PERMISSION_DENIED}
      - read: {client: service, stream: s, expected_error: PERMISSION_DENIED}
      - read_filtered: {client: service, stream: s, with_subjects: [patient/7], expected_error: PERMISSION_DENIED}
      - subscribe: {client: service, stream: s, expected_error: PERMISSION_DENIED}
      - follow: {client: service, expected_error: PERMISSION_DENIED}
      - reader: {client: service, name: billing, expected_error: PERMISSION_DENIED}
      - query: {client: service, sql: "SELECT id FROM s", expected_error: PERMISSION_DENIED}
      - list_streams: {client: service, expected_names: [s]}
      - query: {client: lee, sql: "SELECT written_by, acting_for, purpose FROM s WHERE subject = ?", params: [patient/7], expected_values: [[service, dr-lee, treatment]]}
      - query: {sql: "SELECT principal, acting_for, subjects FROM _audit WHERE event = 'query_started'", expected_values: [[service, dr-lee, '["patient/7"]']]}
      - query: {sql: "SELECT principal FROM _audit WHERE event = 'access_refused' AND operation = 'append'", expected_values: [[service]]}

  - name: auditor_gets_no_events
    doc: An auditor reads _audit, verifies and lists, and neither reads events nor writes.
    backends: [server]
    setup:
      - create_stream: {name: s, data_class: PHI}
      - append: {stream: s, events: [a]}
      - read: {stream: s, expected_count: 1}
      - reader: {name: billing}
      - connect: {client: auditor, token: auditor}
    steps:
      - query: {client: auditor, sql: "SELECT principal, operation, stream FROM _audit WHERE event = 'access_started' ORDER BY id LIMIT 1", expected_values: [[admin, read, s]]}
      - list_streams: {client: auditor, expected_names: [s]}
      - stream_info: {client: auditor, name: s, expected_next_offset: 1}
      - verify: {client: auditor, stream: s, expected_valid: true}
      - query: {client: auditor, sql: "SELECT name FROM _streams", expected_values: [[s]]}
      - list_readers: {client: auditor, expected_names: [billing]}
      - query: {client: auditor, sql: "SELECT COUNT(*) FROM s", expected_error: PERMISSION_DENIED}
      - read: {client: auditor, stream: s, expected_error: PERMISSION_DENIED}
      - read_filtered: {client: auditor, stream: s, with_types: [x], expected_error: PERMISSION_DENIED}
      - subscribe: {client: auditor, stream: s, subscription: own, expected_error: PERMISSION_DENIED}
      - follow: {client: auditor, subscription: own, expected_error: PERMISSION_DENIED}
      - reader: {client: auditor, name: own, subscription: own, expected_error: PERMISSION_DENIED}
      - delete_reader: {client: auditor, name: billing, expected_error: PERMISSION_DENIED}
      - append: {client: auditor, stream: s, events: [b], expected_error: PERMISSION_DENIED}

  - name: token_for_another_tenant
    backends: [server]
    steps:
      - connect: {client: stranger, token: stranger, expected_error: PERMISSION_DENIED, expected_error_retryable: false}

  - name: unknown_token
    backends: [server]
    steps:
      - connect: {client: nobody, token: guessed, expected_error: AUTH_FAILED, expected_error_retryable: false}
      - connect: {client: nobody, token: "", expected_error: AUTH_FAILED}

  - name: replaced_token
    doc: Later calls use a new token, a subscription continues, and a rejected token changes nothing.
    backends: [server]
    setup: [{create_stream: {name: s, data_class: NonPHI}}]
    steps:
      - connect: {client: c, token: reader}
      - subscribe: {client: c, stream: s}
      - set_token: {client: c, token: guessed, expected_error: AUTH_FAILED}
      - read: {client: c, stream: s, expected_count: 0}
      - set_token: {client: c, token: scenario-token-writer, expected_principal: writer, expected_role: Writer}
      - append: {client: c, stream: s, events: [a]}
      - next: {expected_events: [a]}

  - name: embedded_databases_ignore_tokens
    backends: [embedded]
    steps:
      - set_token: {token: unused, expected_principal: local, expected_role: Admin}

  - name: audit_of_reads_of_phi
    setup: [{create_stream: {name: phi, data_class: PHI}}, {create_stream: {name: plain, data_class: NonPHI}}, {append: {stream: phi, events: [a]}}, {append: {stream: plain, events: [a]}}]
    steps:
      - read: {stream: plain, expected_count: 1}
      - query: {sql: "SELECT COUNT(*) FROM _audit WHERE data ->> 'stream' = ?", params: [plain], expected_values: [[0]]}
      - read: {stream: phi, expected_count: 1}
      - query: {sql: "SELECT COUNT(*) >= 1 FROM _audit WHERE data ->> 'stream' = ?", params: [phi], expected_values: [[1]]}

  - name: audit_is_verified_by_admins
    setup: [{create_stream: {name: s, data_class: PHI}}, {append: {stream: s, events: [a]}}]
    steps:
      - read: {stream: s, expected_count: 1}
      - stream_info: {name: _audit, expected_name: _audit, expected_data_class: NonPHI, save_stream_id: audit, save_head: head}
      - verify: {stream: $audit, expected_valid: true, expected_head: $head}
      - list_streams: {expected_names: [s]}
      - read: {stream: $audit, expected_error: STREAM_NOT_FOUND}
      - subscribe: {stream: $audit, expected_error: STREAM_NOT_FOUND}
      - append: {stream: $audit, events: [x], expected_error: STREAM_NOT_FOUND}

  # --- Clients --------------------------------------------------------------------------------------
  - name: no_server_there
    backends: [server]
    steps:
      - connect: {client: lonely, addresses: ["127.0.0.1:1"], options: {connect_timeout_ms: 1000}, expected_error: CONNECTION_FAILED, expected_error_detail_contains: "127.0.0.1:1", expected_error_retryable: true}

  - name: connect_on_first_use
    backends: [server]
    steps:
      - connect: {client: lonely, addresses: ["127.0.0.1:1"], options: {connect_on_first_use: true, timeout_ms: 200}}
      - create_stream: {client: lonely, name: s, data_class: NonPHI, expected_error: CONNECTION_FAILED, expected_error_detail_contains: "127.0.0.1:1"}
      - connect: {client: eager, addresses: ["127.0.0.1:1"], options: {connect_on_first_use: false}, expected_error: CONNECTION_FAILED}
      - connect: {client: late, options: {connect_on_first_use: true}}
      - create_stream: {client: late, name: s, data_class: NonPHI}

  - name: bad_addresses
    steps:
      - connect: {client: bad, addresses: [], expected_error: INVALID_ARGUMENT}
      - connect: {client: bad, addresses: ["memory:", "127.0.0.1:5432"], expected_error: INVALID_ARGUMENT}
      - connect: {client: bad, addresses: ["127.0.0.1:notaport"], expected_error: INVALID_ARGUMENT}

  - name: addresses_without_a_scheme_use_tls
    doc: TLS options are read for a remote host, and rejected for tcp:// and loopback. Nothing is dialled.
    backends: [embedded]
    steps:
      - connect: {client: a, addresses: ["db.invalid:5432"], options: {connect_on_first_use: true, tls_ca_file: missing.pem}, expected_error: INVALID_ARGUMENT, expected_error_detail_contains: cannot be used}
      - connect: {client: a, addresses: ["tcp://db.invalid:5432"], options: {connect_on_first_use: true, tls_ca_file: missing.pem}, expected_error: INVALID_ARGUMENT, expected_error_detail_contains: no address uses TLS}
      - connect: {client: a, addresses: ["localhost:1"], options: {connect_on_first_use: true, tls_ca_file: missing.pem}, expected_error: INVALID_ARGUMENT, expected_error_detail_contains: no address uses TLS}

  - name: tcp_opts_out_of_tls
    doc: A failed handshake never falls back to plaintext, and its error names the way to opt out.
    backends: [server]
    steps:
      - connect: {client: secure, addresses: ["tls://SERVER"], options: {connect_timeout_ms: 3000}, expected_error: CONNECTION_FAILED, expected_error_detail_contains: "tcp://"}
      - connect: {client: plain, addresses: ["tcp://SERVER"]}
      - create_stream: {client: plain, name: s, data_class: NonPHI}

  - name: secrets_in_addresses_are_hidden
    steps:
      - connect: {client: a, addresses: [q7Zr2LwX9fKd-4TnB8vYc1HsM6pJ3aGe5UoN0xRiWtE], options: {connect_on_first_use: true}, expected_error: INVALID_ARGUMENT, expected_error_detail_contains: 'address "[hidden]" looks like a token'}
      - connect: {client: a, addresses: ["postgres://ann:pass,word@localhost:1"], expected_error: INVALID_ARGUMENT, expected_error_detail_contains: 'address "postgres://...@localhost:1" has'}

  - name: secrets_in_place_of_files_are_hidden
    backends: [embedded]
    steps:
      - connect: {client: a, addresses: ["tls://localhost:1"], options: {connect_on_first_use: true, tls_ca_file: "-----BEGIN PRIVATE KEY----- AQID -----END PRIVATE KEY-----"}, expected_error: INVALID_ARGUMENT, expected_error_detail_contains: 'tls_ca_file "[hidden] (it looks like a key'}

  - name: bad_options
    steps:
      - connect: {client: bad, options: {timeout_ms: 0}, expected_error: INVALID_ARGUMENT, expected_error_detail_contains: timeout_ms}
      - connect: {client: bad, options: {pool_connections: 65}, expected_error: INVALID_ARGUMENT, expected_error_detail_contains: "64"}

  - name: options_are_taken
    steps:
      - connect: {client: other, options: {timeout_ms: 5000, pool_connections: 1, client_name: scenarios}}
      - create_stream: {client: other, name: s, data_class: NonPHI}
      - append: {stream: s, events: [a], expected_first_offset: 0}

  - name: closed_client
    setup: [{create_stream: {name: s, data_class: NonPHI}}]
    steps:
      - close: {}
      - append: {stream: s, events: [a], expected_error: CLOSED, expected_error_retryable: false}
      - read: {stream: s, expected_error: CLOSED}
      - query: {sql: "SELECT 1", expected_error: CLOSED}
      - create_stream: {name: t, data_class: NonPHI, expected_error: CLOSED}
      - subscribe: {stream: s, expected_error: CLOSED}
      - close: {}

  - name: private_memory_database
    backends: [embedded]
    setup: [{connect: {client: private, addresses: ["memory:"]}}]
    steps:
      - create_stream: {client: private, name: mine, data_class: NonPHI}
      - list_streams: {client: private, expected_names: [mine]}
      - list_streams: {expected_count: 0}

  - name: clients_share_a_named_memory_database
    backends: [embedded]
    setup: [{connect: {client: other}}, {create_stream: {name: s, data_class: NonPHI}}]
    steps:
      - append: {client: other, stream: s, events: [a], expected_first_offset: 0}
      - append: {stream: s, events: [b], expected_first_offset: 1}
      - close: {client: other}
      - read: {stream: s, expected_events: [a, b]}

  # --- Failover -------------------------------------------------------------------------------------
  - name: failover_between_calls
    doc: Appends, reads, queries and a subscription go on, and nothing is lost or there twice.
    backends: [cluster]
    setup:
      - create_stream: {name: s, data_class: PHI, save_stream_id: id}
      - append: {stream: s, events: [a, b], expected_first_offset: 0, save_position: before}
      - subscribe: {stream: s}
      - next: {wanted: 2, timeout_ms: 30000, expected_offsets: [0, 1]}
      - verify_locally: {stream: s, save_head: head}
    steps:
      - cluster: {do: kill_leader}
      - verify_locally: {stream: s, expected_valid: true, expected_head: $head}
      - verify: {stream: s, expected_error: CLUSTER_UNAVAILABLE}
      - verify_cluster: {stream: s, expected_error: CLUSTER_UNAVAILABLE}
      - append: {stream: s, events: [c], expected_offset: 2, expected_first_offset: 2}
      - append: {stream: s, events: [x], expected_offset: 2, expected_error: OFFSET_MISMATCH}
      - next: {timeout_ms: 30000, expected_offsets: [2], expected_events: [c]}
      - read: {stream: s, expected_events: [a, b, c]}
      - query: {sql: "SELECT count(*) FROM s", expected_values: [[3]]}
      - query: {sql: "SELECT count(*) FROM s", at_position: $before, expected_values: [[2]]}
      - create_stream: {name: t, data_class: NonPHI, expected_stream_id_at_least: $id+1}
      - cluster: {do: restart}
      - append: {stream: s, events: [d], expected_first_offset: 3}
      - next: {timeout_ms: 30000, expected_offsets: [3], expected_events: [d]}

  - name: failover_loses_the_answer_to_an_append
    doc: The new leader knows the append that the client repeats, and gives its first outcome.
    backends: [cluster]
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - append: {stream: s, events: [a]}
    steps:
      - cluster: {do: kill_before_answer}
      - append: {stream: s, events: [b, {repeat: c, times: 4000}], expected_offset: 1, expected_first_offset: 1, expected_count: 2}
      - append: {stream: s, events: [d], expected_first_offset: 3}
      - query: {sql: "SELECT id, length(data) FROM s", expected_values: [[0, 1], [1, 1], [2, 4000], [3, 1]]}
      - cluster: {do: restart}

  - name: failover_loses_an_append_on_its_way
    doc: A client that was given only the leader's address finds the next leader and sends it again.
    backends: [cluster]
    setup:
      - connect: {client: one, addresses: [leader]}
      - create_stream: {client: one, name: s, data_class: NonPHI}
      - append: {client: one, stream: s, events: [a]}
      - subscribe: {client: one, stream: s}
    steps:
      - cluster: {do: kill_before_request}
      - append: {client: one, stream: s, events: [{repeat: b, times: 4000}], expected_first_offset: 1}
      - append: {client: one, stream: s, events: [c], expected_first_offset: 2}
      - next: {wanted: 3, timeout_ms: 30000, expected_offsets: [0, 1, 2]}
      - verify_locally: {client: one, stream: s, expected_valid: true, expected_count: 3}
      - cluster: {do: restart}

  - name: failover_loses_the_answer_to_a_query
    doc: A client that was given only a follower's address writes, too.
    backends: [cluster]
    setup:
      - connect: {client: one, addresses: [follower]}
      - create_stream: {client: one, name: s, data_class: PHI}
      - append: {client: one, stream: s, events: [a, b], expected_first_offset: 0}
    steps:
      - cluster: {do: kill_before_answer}
      - query: {client: one, sql: "SELECT id, length(?) FROM s", params: [{repeat: x, times: 4000}], expected_values: [[0, 4000], [1, 4000]]}
      - read_all: {client: one, stream: s, page_events: 1, expected_events: [a, b]}
      - cluster: {do: restart}

  - name: no_majority
    doc: Calls end with their deadline and have done nothing; the client goes on with the cluster.
    backends: [cluster]
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - append: {stream: s, events: [a]}
      - subscribe: {stream: s, from_offset: 1}
    steps:
      - cluster: {do: kill_majority}
      - read: {stream: s, timeout_ms: 2000, expected_error: CLUSTER_UNAVAILABLE, expected_error_retryable: true}
      - append: {stream: s, events: [x], timeout_ms: 2000, expected_error: CLUSTER_UNAVAILABLE, expected_error_retryable: true}
      - cluster: {do: restart}
      - append: {stream: s, events: [b], expected_first_offset: 1}
      - read: {stream: s, expected_events: [a, b]}
      - next: {timeout_ms: 30000, expected_offsets: [1], expected_events: [b]}

  - name: failover_of_a_transaction_and_a_reader
    doc: The transaction happens once, and the reader keeps its place and its owner under the new leader.
    backends: [cluster]
    setup:
      - create_stream: {name: a, data_class: NonPHI}
      - create_stream: {name: b, data_class: PHI}
      - acting_for: {user: ann, as: ann}
      - append: {stream: a, events: [first]}
      - reader: {name: billing}
      - next: {expected_events: [first]}
      - commit: {event: 0}
    steps:
      - cluster: {do: kill_before_answer}
      - transact: {client: ann, streams: [a, b], counts: [1, 1], offsets: [1, 0], events: [{repeat: x, times: 4000}, y], expected_first_offsets: [1, 0]}
      - next: {wanted: 2, timeout_ms: 30000, expected_streams: [a, b], expected_offsets: [1, 0], expected_acting_for: [ann, ann]}
      - commit: {event: 0}
      - list_readers: {expected_names: [billing], expected_lag_events: [1]}
      - cluster: {do: restart}

  - name: failover_keeps_the_types_of_a_reader
    backends: [cluster]
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - append: {stream: s, events: [a, b], types: [refunded, paid]}
      - reader: {name: revenue, with_types: [paid]}
      - next: {expected_events: [b]}
      - commit: {event: 0}
      - close: {subscription: sub}
    steps:
      - cluster: {do: kill_leader}
      - reader: {subscription: wider, name: revenue, with_types: [paid, refunded], expected_error: OFFSET_OUT_OF_RANGE, expected_error_reason: 18}
      - cluster: {do: restart}

  - name: failover_keeps_event_ids_and_subjects
    doc: A new leader recognizes a new client's repeat, and checks conditions against earlier events.
    backends: [cluster]
    setup:
      - create_stream: {name: s, data_class: NonPHI, save_stream_id: s}
      - append: {stream: s, events: [a], event_ids: [e1], subjects: [ann], idempotent: true, save_position: p}
    steps:
      - cluster: {do: kill_before_answer}
      - append: {stream: s, events: [{repeat: x, times: 4000}], subjects: [bob], condition_subjects: [bob], condition_offsets: [0], expected_first_offset: 1}
      - connect: {client: other}
      - append: {client: other, stream: s, events: [a], event_ids: [e1], subjects: [ann], idempotent: true, expected_first_offset: 0, expected_position: $p}
      - append: {stream: s, events: [b], condition_subjects: [ann], condition_offsets: [0], expected_error: OFFSET_MISMATCH, expected_error_stream_id: $s}
      - cluster: {do: restart}
      - stream_info: {stream: s, expected_next_offset: 2}

  - name: saved_views
    doc: A view converts its columns, and is replaced only on request.
    setup:
      - create_stream: {name: s, data_class: PHI}
      - append: {stream: s, events: ['{"n": "9"}', '{"n": "10"}', '{"n": "pending"}'], save_position: p}
    steps:
      - create_view: {name: v, sql: "SELECT data ->> 'n' AS n FROM s", columns: n integer, expected_changed: true, expected_position_at_least: $p+1}
      - create_view: {name: v, sql: "SELECT data ->> 'n' AS n FROM s", columns: n integer, expected_changed: false}
      - query: {sql: "SELECT max(n) FROM v", expected_error: QUERY_EXECUTION}
      - create_view: {name: v, sql: "SELECT 1", expected_error: INVALID_ARGUMENT}
      - create_view: {name: v, sql: "SELECT data ->> 'n' AS n FROM s", columns: n integer or null, replace: true, expected_changed: true}
      - query: {sql: "SELECT max(n) FROM v", expected_values: [[10]]}
      - query: {sql: "DESCRIBE SELECT * FROM v", expected_values: [["n", integer]]}
      - query: {sql: "SELECT name, columns, version FROM _views", expected_values: [[v, n integer or null, 2]]}
      - list_views: {}
      - create_view: {name: s, sql: "SELECT 1", expected_error: INVALID_ARGUMENT}
      - create_view: {name: w, sql: "SELECT missing FROM s", expected_error: QUERY_SYNTAX}
      - create_view: {name: v, sql: "", replace: true, expected_error: INVALID_ARGUMENT}
      - drop_view: {name: v, expected_dropped: true}
      - drop_view: {name: v, expected_dropped: false}
      - list_views: {expected_views: []}

  - name: field_indexes
    doc: An index on a JSON field is created once, finds the same rows, and can be dropped.
    setup:
      - create_stream: {name: s, data_class: PHI}
      - append: {stream: s, events: ['{"mrn": "a"}', '{"mrn": "b"}', '{}'], save_position: p}
    steps:
      - create_index: {streams: s, path: mrn, expected_changed: true, expected_position_at_least: $p+1}
      - create_index: {streams: s, path: mrn, expected_changed: false}
      - query: {sql: "SELECT streams, ready FROM _indexes", expected_values: [[s, 1]]}
      - query: {sql: "SELECT id FROM s WHERE data ->> 'mrn' = 'b'", expected_values: [[1]]}
      - create_index: {streams: missing, path: mrn, expected_error: STREAM_NOT_FOUND}
      - create_index: {streams: s, path: "", expected_error: INVALID_ARGUMENT}
      - drop_index: {streams: s, path: mrn, expected_changed: true}
      - drop_index: {streams: s, path: mrn, expected_changed: false}

  - name: unique_values
    doc: A unique index gives each value to one subject, until that subject has another value or null.
    backends: [embedded, server, cluster]
    setup:
      - create_stream: {name: s, data_class: PHI}
      - create_stream: {name: t, data_class: NonPHI}
      - append: {stream: s, events: ['{"email": "a"}', '{"email": "a"}'], subjects: [ann, bob]}
    steps:
      - create_index: {streams: s, path: email, unique: true, expected_error: INVALID_ARGUMENT, expected_error_reason: 25, expected_error_detail_contains: SELECT}
      - append: {stream: s, events: ['{"email": null}'], subjects: [bob]}
      - create_index: {streams: "s*", path: email, unique: true, expected_error: INVALID_ARGUMENT}
      - create_index: {streams: s, path: email, unique: true, expected_changed: true}
      - create_index: {streams: s, path: email, expected_changed: false}
      - query: {sql: "SELECT streams, is_unique FROM _indexes", expected_values: [[s, 1]]}
      - append: {stream: s, events: ['{"email": "a"}'], subjects: [bob], expected_error: INVALID_ARGUMENT, expected_error_reason: 24, expected_error_retryable: false}
      - transact: {streams: [t, s], counts: [1, 1], events: [x, '{"email": "a"}'], subjects: [bob, bob], expected_error: INVALID_ARGUMENT, expected_error_reason: 24}
      - append: {stream: s, events: ['{"email": "b"}'], expected_error: INVALID_ARGUMENT, expected_error_reason: 17}
      - append: {stream: s, events: ['{"email": "a"}', '{"email": "b"}', '{"email": "a"}'], subjects: [ann, ann, bob], expected_first_offset: 3}
      - drop_index: {streams: s, path: email, expected_changed: true}
      - append: {stream: s, events: ['{"email": "a"}'], subjects: [cy]}

  - name: unique_values_in_commands
    doc: A command whose value is taken fails with that reason, and not as a version conflict.
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - create_index: {streams: s, path: amount, unique: true}
      - aggregate: {stream: s, subject: ann, add: [7]}
    steps:
      - aggregate: {stream: s, subject: bob, add: [7], expected_error: INVALID_ARGUMENT, expected_error_reason: 24}
      - aggregate: {stream: s, subject: bob, add: [8], expected_total: 8}

  - name: unique_values_and_holds
    doc: A hold keeps a subject's value, and the erasure after it frees that value.
    backends: [embedded, server, cluster]
    setup:
      - create_stream: {name: s, data_class: PHI}
      - create_index: {streams: s, path: email, unique: true}
      - append: {stream: s, events: ['{"email": "a"}'], subjects: [ann]}
      - place_hold: {name: case, subject: ann}
    steps:
      - erase_subject: {reference: r1, subject: ann, expected_erased: 0, expected_kept: 1}
      - append: {stream: s, events: ['{"email": "a"}'], subjects: [bob], expected_error: INVALID_ARGUMENT, expected_error_reason: 24}
      - release_hold: {name: case}
      - erase_subject: {reference: r1, subject: ann, expected_erased: 1}
      - append: {stream: s, events: ['{"email": "a"}'], subjects: [bob]}

  - name: append_rules
    doc: An append rule rejects whole writes with an event that lacks valid JSON or a subject.
    setup:
      - create_stream: {name: s, data_class: PHI}
      - create_stream: {name: t, data_class: NonPHI}
      - append: {stream: s, events: [old], save_position: p}
    steps:
      - set_append_rule: {streams: s, require_json: true, require_subject: true, expected_changed: true, expected_position_at_least: $p+1}
      - set_append_rule: {streams: s, require_json: true, require_subject: true, expected_changed: false}
      - query: {sql: "SELECT streams, require_json, require_subject FROM _append_rules", expected_values: [[s, 1, 1]]}
      - append: {stream: s, events: ['{}', '{'], subjects: [ann, ann], expected_error: INVALID_ARGUMENT, expected_error_reason: 17, expected_error_detail_contains: event 1 is not valid JSON}
      - transact: {streams: [t, s], counts: [1, 1], events: [x, '{}'], expected_error: INVALID_ARGUMENT, expected_error_detail_contains: require_subject}
      - append: {stream: s, events: ['{}'], subjects: [ann]}
      - query: {sql: "SELECT (SELECT count(*) FROM s), (SELECT count(*) FROM t)", expected_values: [[2, 0]]}
      - set_append_rule: {streams: missing, require_json: true, expected_error: STREAM_NOT_FOUND}
      - set_append_rule: {streams: s, expected_changed: true}
      - append: {stream: s, events: [anything]}

  - name: storage_quotas
    doc: A quota rejects the appends that would exceed it, until it is raised or removed.
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - append: {stream: s, events: [a], save_position: p}
    steps:
      - tenant_usage: {tenant: 1, expected_quota_bytes: 0, expected_used_bytes_at_least: 264, save_used_bytes: used}
      - set_quota: {tenant: 1, quota_bytes: 2000, expected_quota_bytes: 2000, expected_used_bytes: $used, expected_position_at_least: $p+1}
      - append: {stream: s, events: [{repeat: x, times: 2000}], expected_error: LIMIT_EXCEEDED, expected_error_reason: 15, expected_error_retryable: false, expected_error_detail_contains: quota of 2000}
      - tenant_usage: {tenant: 1, expected_quota_bytes: 2000, expected_used_bytes: $used}
      - append: {stream: s, events: [b]}
      - set_quota: {tenant: 1, quota_bytes: 0, expected_quota_bytes: 0, expected_used_bytes_at_least: $used+264}
      - append: {stream: s, events: [{repeat: x, times: 2000}]}
      - set_quota: {tenant: 9, quota_bytes: 1, expected_error: TENANT_NOT_FOUND}

  - name: verification_of_every_copy
    doc: A single node has the only copy of a stream, so its verification is complete.
    backends: [embedded, server]
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - append: {stream: s, events: [a, b]}
      - verify: {stream: s, save_head: head}
    steps:
      - verify_cluster: {stream: s, expected_count: 2, expected_head: $head, expected_unhashed_writers: 0}

  - name: holds_count_their_events
    doc: A hold reports how many events it protects, and a stream may have none.
    setup:
      - create_stream: {name: s, data_class: PHI}
      - create_stream: {name: t, data_class: NonPHI}
      - append: {stream: s, events: [a, b, c], subjects: [p7, p8, p7]}
      - append: {stream: t, events: [d], subjects: [p7], save_position: p}
    steps:
      - place_hold: {name: a, subject: p7, expected_created: true, expected_events: 3, expected_is_counted: true, expected_position_at_least: $p+1}
      - place_hold: {name: a, subject: p7, expected_created: false, expected_events: 3}
      - place_hold: {name: b, subject: p7, stream: s, expected_events: 2}
      - place_hold: {name: c, stream: s, expected_events: 3}
      - place_hold: {name: d, expected_events: 4}
      - create_stream: {name: u, data_class: PHI}
      - place_hold: {name: e, stream: u, expected_created: true, expected_events: 0, expected_is_counted: true}
      - query: {sql: "SELECT count(*) FROM _holds", expected_values: [[5]]}

  - name: holds_in_advance
    doc: A subject without events in the hold's scope gets a hold only in advance, which protects its later events.
    backends: [embedded, server, cluster]
    setup:
      - create_stream: {name: s, data_class: PHI}
      - create_stream: {name: t, data_class: PHI}
      - append: {stream: s, events: [a], subjects: [p7]}
    steps:
      - place_hold: {name: a, subject: P7, expected_error: INVALID_ARGUMENT, expected_error_reason: 20, expected_error_detail_contains: was not placed}
      - place_hold: {name: a, subject: p7, stream: t, expected_error: INVALID_ARGUMENT, expected_error_reason: 20}
      - query: {sql: "SELECT count(*) FROM _holds", expected_values: [[0]]}
      - place_hold: {name: a, subject: p8, in_advance: true, expected_created: true, expected_events: 0, expected_is_counted: true}
      - place_hold: {name: a, subject: p8, expected_created: false, expected_events: 0}
      - place_hold: {name: a, subject: P7, expected_error: INVALID_ARGUMENT, expected_error_reason: 0}
      - append: {stream: t, events: [b], subjects: [p8]}
      - erase_subject: {reference: r, subject: p8, expected_erased: 0, expected_kept: 1}

  - name: legal_holds
    doc: A hold keeps its scope, can be repeated, and blocks deleting the tenant until it is released.
    setup:
      - create_stream: {name: s, data_class: PHI}
      - append: {stream: s, events: [a], subjects: ["patient/é"], save_position: p}
      - acting_for: {user: counsel, as: counsel}
    steps:
      - place_hold: {client: counsel, name: a, subject: "patient/é", timeout_ms: 60000, expected_created: true, expected_position_at_least: $p+1}
      - place_hold: {name: a, subject: "patient/é", expected_created: false}
      - place_hold: {name: b, stream: s, expected_created: true}
      - place_hold: {name: c, expected_created: true}
      - query: {sql: "SELECT name, stream, subject FROM _holds ORDER BY name", expected_values: [[a, null, "patient/é"], [b, s, null], [c, null, null]]}
      - query: {sql: "SELECT text ->> 'hold' FROM _audit WHERE text LIKE ?", params: ["%counsel%"], expected_values: [[a]]}
      - delete_tenant: {tenant: 1, expected_error: RETAINED}
      - release_hold: {name: a, expected_released: true, expected_position_at_least: $p+1}
      - release_hold: {name: a, expected_released: false}
      - release_hold: {name: b}
      - release_hold: {name: c}
      - delete_tenant: {tenant: 1}
      - close: {}
      - place_hold: {name: d, expected_error: CLOSED}

  - name: retention_policies
    doc: A dry run changes nothing, and a locked period can only increase.
    setup:
      - create_stream: {name: trade-1, data_class: NonPHI}
      - create_stream: {name: trade-2, data_class: NonPHI}
      - create_stream: {name: s, data_class: NonPHI}
    steps:
      - set_policy: {keep_for_ms: 1000, locked: true, dry_run: true, expected_streams: 3}
      - set_policy: {prefix: trade-, keep_for_ms: 189388800000, locked: true, expected_streams: 2, save_position: p}
      - set_policy: {stream: s, keep_for_ms: 1, locked: false, expected_streams: 1, expected_position_at_least: $p+1}
      - query: {sql: "SELECT stream, prefix, keep_for_ms, locked FROM _policies ORDER BY 3", expected_values: [[s, null, 1, 0], [null, trade-, 189388800000, 1]]}
      - set_policy: {prefix: trade-, keep_for_ms: 1000, locked: true, expected_error: RETAINED, expected_error_retryable: false}
      - set_policy: {stream: s, expected_error: INVALID_ARGUMENT}
      - set_policy: {stream: s, replace: true, expected_shortens_retention: true}
      - query: {sql: "SELECT prefix FROM _policies", expected_values: [[trade-]]}

  - name: empty_scopes
    doc: An empty or zero scope never stands for the whole tenant.
    steps:
      - place_hold: {name: a, subject: "", expected_error: INVALID_ARGUMENT, expected_error_detail_contains: subject is empty}
      - place_hold: {name: a, stream: 0, expected_error: INVALID_ARGUMENT, expected_error_detail_contains: stream is 0}
      - place_hold: {name: a, stream: 4711, expected_error: STREAM_NOT_FOUND}
      - place_hold: {name: "", expected_error: INVALID_ARGUMENT}
      - release_hold: {name: "", expected_error: INVALID_ARGUMENT}
      - set_policy: {prefix: "", keep_for_ms: 1, expected_error: INVALID_ARGUMENT, expected_error_detail_contains: prefix is empty}
      - set_policy: {stream: 0, keep_for_ms: 1, expected_error: INVALID_ARGUMENT}
      - query: {sql: "SELECT 1 FROM _holds UNION SELECT 1 FROM _policies", expected_rows: 0}

  - name: retention_permissions
    doc: Any admin may place a hold; releasing one, setting a policy or deleting a tenant needs allow_removal.
    backends: [server]
    setup:
      - connect: {client: writer, token: writer}
      - connect: {client: operator, token: operator}
    steps:
      - place_hold: {client: writer, name: a, expected_error: PERMISSION_DENIED}
      - place_hold: {client: operator, name: a, expected_created: true}
      - release_hold: {client: operator, name: a, expected_error: PERMISSION_DENIED, expected_error_detail_contains: allow_removal, expected_error_reason: 4}
      - set_policy: {client: operator, keep_for_ms: 1, expected_error: PERMISSION_DENIED}
      - delete_tenant: {client: operator, tenant: 1, expected_error: PERMISSION_DENIED, expected_error_reason: 4}

  - name: a_prefix_is_not_a_pattern
    doc: A prefix with an asterisk would protect, erase or deliver nothing.
    setup:
      - create_stream: {name: visits-1, data_class: PHI}
      - append: {stream: visits-1, events: [a], subjects: [p7]}
    steps:
      - set_policy: {prefix: "visits-*", keep_for_ms: 1000, expected_error: INVALID_ARGUMENT, expected_error_detail_contains: not a pattern}
      - erase_subject: {reference: r, subject: p7, prefix: "visits-*", expected_error: INVALID_ARGUMENT}
      - follow: {subscription: all, prefix: "visits-*", expected_error: INVALID_ARGUMENT}

  - name: signed_history
    doc: A proof gives back its event offline, and later checkpoints extend earlier ones.
    backends: [embedded, server, cluster]
    setup:
      - create_stream: {name: visits, data_class: NonPHI, save_stream_id: s}
      - acting_for: {user: ann, purpose: care, as: ann}
      - append: {stream: visits, events: [a]}
      - append: {client: ann, stream: visits, events: [{hex: "00ff"}], types: [seen], subjects: ["patient/é"], event_ids: [e1], metadata: ['{"n":1}'], save_timestamp_ns: t}
    steps:
      - signed_checkpoint: {save_value: first, save_first_line: origin}
      - verify_checkpoint: {checkpoint: $first, public_key: &key {file: proofs/sign.pub}, origin: $origin, expected_origin: $origin, expected_size_at_least: 1, expected_witnesses: 0, save_size: size}
      - prove: {stream: visits, offset: 1, save_value: proof}
      - append: {stream: visits, events: [b]}
      - signed_checkpoint: {since: $first, expected_first_line: $origin, save_value: second}
      - verify_checkpoint: {checkpoint: $second, public_key: *key, origin: $origin, expected_size_at_least: $size+1}
      - verify_history: {checkpoint: $first, public_key: *key, expected_origin: $origin, expected_checkpoint_size: $size, expected_events_at_least: 2, expected_restores: 0, expected_erased: [], expected_unverifiable: []}
      - verify_history_in_detail: {checkpoint: $first, public_key: *key, expected_supplied_times: 0, expected_given_up: []}
      - close: {}
      - verify_proof:
          {proof: $proof, public_key: *key, origin: $origin, expected_stream_id: $s, expected_stream_name: visits, expected_event_offset: 1,
           expected_timestamp_ns: $t, expected_data: {hex: "00ff"}, expected_event_type: seen, expected_subject: "patient/é",
           expected_event_id: e1, expected_event_time: "", expected_metadata: '{"n":1}', expected_acting_for: ann, expected_purpose: care,
           expected_rewritten: false, expected_checkpoint_size: $size}

  - name: proof_disclosure
    doc: A proof discloses events of another subject, or without one, only if the caller accepts that.
    backends: [embedded, server, cluster]
    setup:
      - set_policy: {prefix: packed, pack_blocks: true}
      - create_stream: {name: trades, data_class: NonPHI}
      - create_stream: {name: packed, data_class: NonPHI}
      - append: {stream: trades, events: [a, b, c], subjects: [client/1, client/1, client/2]}
      - append: {stream: trades, events: [d, e, f]}
      - append: {stream: packed, events: [a, b], subjects: [client/1, client/2]}
      - signed_checkpoint: {save_first_line: origin}
    steps:
      - prove: {stream: trades, offset: 0, save_value: own}
      - verify_proof: {proof: $own, public_key: *key, origin: $origin, expected_other_events: 1, expected_other_subjects: 0}
      - prove: {stream: trades, offset: 3, expected_error: INVALID_ARGUMENT, expected_error_reason: 21}
      - prove: {stream: packed, offset: 0, expected_error: INVALID_ARGUMENT, expected_error_reason: 21}
      - prove: {stream: packed, offset: 0, allow_other_subjects: false, expected_error: INVALID_ARGUMENT}
      - prove: {stream: trades, offset: 3, allow_other_subjects: true, save_value: shared}
      - verify_proof: {proof: $shared, public_key: *key, origin: $origin, expected_other_events: 2, expected_other_subjects: 2}

  - name: unverifiable_history
    doc: A history with events that cannot be verified is an error, unless the caller asks for their list.
    backends: [embedded, server, cluster]
    setup:
      - create_stream: {name: visits, data_class: NonPHI, save_stream_id: v}
      - append: {stream: visits, events: [a, b], subjects: [p7, p7]}
      - signed_checkpoint: {save_value: before}
      - erase_offsets: {reference: r1, stream: visits, offsets: [0], expected_erased: 1}
    steps:
      - verify_history: {checkpoint: $before, public_key: *key, expected_error: PROOF_INVALID, expected_error_reason: 22}
      - verify_history: {checkpoint: $before, public_key: *key, allow_unverifiable: true, expected_unverifiable: [[$v, 1, 2]]}
      - signed_checkpoint: {save_value: after}
      - verify_history: {checkpoint: $after, public_key: *key, expected_rewritten: [[$v, 1, 2]]}

  - name: invalid_proofs
    doc: Tampered proofs, other databases' checkpoints and empty arguments are rejected.
    steps:
      - verify_proof: {proof: {file: proofs/visit.tlog-proof}, public_key: *key, origin: &origin {file: proofs/visits.checkpoint, line: 1}, expected_rewritten: false}
      - verify_proof: {proof: {file: proofs/visit.tlog-proof, alter: 100}, public_key: *key, origin: *origin, expected_error: PROOF_INVALID, expected_error_retryable: false}
      - verify_checkpoint: {checkpoint: {file: proofs/visits.checkpoint}, public_key: *key, origin: *origin}
      - verify_checkpoint: {checkpoint: {file: proofs/visits.checkpoint, alter: 70}, public_key: *key, origin: *origin, expected_error: PROOF_INVALID}
      - signed_checkpoint: {save_first_line: own}
      - verify_proof: {proof: {file: proofs/visit.tlog-proof}, public_key: *key, origin: $own, expected_error: PROOF_INVALID}
      - verify_history: {checkpoint: {file: proofs/visits.checkpoint}, public_key: *key, expected_error: PROOF_INVALID}
      - signed_checkpoint: {since: {file: proofs/visits.checkpoint}, expected_error: PROOF_INVALID}
      - signed_checkpoint: {since: "", expected_error: INVALID_ARGUMENT}
      - verify_proof: {proof: {file: proofs/visit.tlog-proof}, public_key: *key, origin: "", expected_error: INVALID_ARGUMENT}
      - prove: {stream: 0, offset: 0, expected_error: INVALID_ARGUMENT}

  - name: data_bytes
    doc: Without removal, which the scenarios' servers enable, plain events have no salt or origin to count.
    backends: [embedded]
    steps:
      - create_stream: {name: s, data_class: NonPHI}
      - append: {stream: s, events: [abc, de]}
      - stream_info: {stream: s, expected_data_bytes: 5}

  - name: erasure
    doc: Erasing a subject leaves tombstones, spares held events, and can be repeated.
    backends: [embedded, server, cluster]
    setup:
      - create_stream: {name: visits, data_class: NonPHI, save_stream_id: v}
      - create_stream: {name: bills, data_class: NonPHI, save_stream_id: b}
      - append: {stream: visits, events: [a, b, c], subjects: [p7, p9, p7]}
      - append: {stream: bills, events: [d], subjects: [p7]}
      - place_hold: {name: case, stream: bills}
      - signed_checkpoint: {save_value: signed, save_first_line: origin}
    steps:
      - erase_subject: {reference: r1, subject: p7, prefix: vi, dry_run: true, expected_erased: 2, expected_kept: 0, expected_proof: ""}
      - read: {stream: visits, expected_events: [a, b, c]}
      - erase_subject:
          {reference: r1, subject: p7, expected_erased: 2, expected_kept: 1, expected_shared: 0, expected_unsalted: 0,
           expected_ranges: [[$v, 0, 1], [$v, 2, 3]], expected_kept_ranges: [[$b, 0, 1]], expected_truncated: false, save_proof: proof}
      - read: {stream: visits, expected_events: ["", b, ""], expected_types: [kimberlite.erased, null, kimberlite.erased], expected_subjects: [null, p9, null]}
      - query: {sql: "SELECT id FROM visits WHERE data IS NULL", expected_values: [[0], [2]]}
      - verify: {stream: visits, expected_valid: true}
      - verify_proof: {proof: $proof, public_key: *key, origin: $origin, expected_stream_name: _audit}
      - verify_history: {checkpoint: $signed, public_key: *key, expected_erased: [[$v, 0, 1], [$v, 2, 3]], expected_unverifiable: []}
      - release_hold: {name: case}
      - erase_subject: {reference: r1, subject: p7, expected_erased: 3, expected_erased_earlier: 2, expected_kept: 0, save_position: p}
      - removal_status: {reference: r1, expected_is_backed_up: false, expected_position_at_least: $p+1}

  - name: removal_notices
    doc: Every kind of subscription can receive notices in order, and an erasure waits for a reader's commit.
    backends: [embedded, server, cluster]
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - append: {stream: s, events: [a, b], subjects: [p7, p9]}
      - subscribe: {stream: s, from_offset: 2, subscription: plain}
      - reader: {name: model, subscription: named, removal_notices: true}
      - next: {subscription: named, wanted: 2, expected_events: [a, b]}
    steps:
      - erase_subject: {reference: r, subject: p7}
      - append: {stream: s, events: [c], types: [t]}
      - next: {subscription: plain, expected_events: [c]}
      - next: {subscription: named, wanted: 2, expected_types: [kimberlite.removal, t], expected_streams: [s, s], expected_subjects: [null, null]}
      - pending_readers: {reference: r, expected_readers: [model]}
      - commit: {subscription: named, event: 0}
      - pending_readers: {reference: r, expected_readers: []}
      - pending_readers: {reference: typo, expected_error: INVALID_ARGUMENT}
      - close: {subscription: named}
      - reader: {name: model, subscription: again, removal_notices: true}
      - next: {subscription: again, expected_events: [c]}
      - subscribe: {stream: s, subscription: one, removal_notices: true}
      - next: {subscription: one, wanted: 4, expected_offsets: [0, 1, 1, 2], expected_types: [kimberlite.erased, null, kimberlite.removal, t]}
      - follow: {with_types: [t], removal_notices: true}
      - take: {wanted: 2, expected_offsets: [1, 2]}
      - append: {stream: s, events: [x], types: [kimberlite.removal], expected_error: INVALID_ARGUMENT}
      - parse_removal_notice:
          {json: '{"kind":"erased","ranges":[[0,1],[4,6]],"reference":"r","stream":"s","stream_id":3}',
           expected_kind: erased, expected_reference: r, expected_stream: s, expected_ranges: [[3, 0, 1], [3, 4, 6]]}
      - parse_removal_notice: {json: "{}", expected_error: INVALID_ARGUMENT}

  - name: removal_notices_across_a_failover
    doc: A new leader neither repeats nor loses a notice.
    backends: [cluster]
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - append: {stream: s, events: [a, b]}
      - subscribe: {stream: s, from_offset: 2, subscription: one, removal_notices: true}
      - follow: {from_now: true, removal_notices: true}
    steps:
      - erase_offsets: {reference: r1, stream: s, offsets: [0]}
      - next: {subscription: one, expected_types: [kimberlite.removal]}
      - next: {expected_types: [kimberlite.removal]}
      - cluster: {do: kill_leader}
      - erase_offsets: {reference: r2, stream: s, offsets: [1]}
      - append: {stream: s, events: [c]}
      - next: {subscription: one, wanted: 2, expected_types: [kimberlite.removal, null]}
      - next: {wanted: 2, expected_types: [kimberlite.removal, null]}
      - cluster: {do: restart}

  - name: erasure_by_offset
    doc: An empty selection never widens an erasure, and an embedded database compacts within the call.
    backends: [embedded]
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - append: {stream: s, events: [a, b, c]}
    steps:
      - erase_stream: {reference: r, stream: 0, expected_error: INVALID_ARGUMENT}
      - erase_subject: {reference: r, stream: s, subject: "", expected_error: INVALID_ARGUMENT}
      - erase_subjects: {reference: r, subjects: [p7], stream: s, offsets: [], expected_error: INVALID_ARGUMENT}
      - erase_subjects: {reference: r, subjects: [p7], prefix: "", expected_error: INVALID_ARGUMENT}
      - erase_offsets: {reference: r, stream: s, offsets: [], expected_error: INVALID_ARGUMENT}
      - erase_offsets: {reference: r, stream: s, offsets: [0, 2], expected_erased: 2, expected_shared: 1}
      - read: {stream: s, expected_events: ["", b, ""]}
      - removal_status: {compact: true, expected_is_removed: true, expected_members: [["", true, "", 0, 0]]}

  - name: erasure_with_a_named_scope
    doc: Each call erases only what its name says, and rejects an empty selection. An unmatched subject keeps its request open.
    backends: [embedded, server]
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - create_stream: {name: t, data_class: NonPHI}
      - append: {stream: s, events: [a, b, c, d], subjects: [p7, p8, p9, p9]}
      - append: {stream: t, events: [e], subjects: [p7]}
    steps:
      - erase_subject: {reference: r1, subject: "", stream: s, expected_error: INVALID_ARGUMENT}
      - erase_offsets: {reference: r2, stream: s, offsets: [], expected_error: INVALID_ARGUMENT}
      - erase_subject: {reference: r1, subject: p7, prefix: t, dry_run: true, expected_erased: 1}
      - erase_offsets: {reference: r2, stream: s, offsets: [1, 3], dry_run: true, expected_erased: 2}
      - erase_stream: {reference: r3, stream: s, dry_run: true, expected_erased: 4}
      - erase_subject: {reference: r1, subject: p7, stream: s, expected_erased: 1}
      - erase_offsets: {reference: r2, stream: s, offsets: [2], expected_erased: 1}
      - read: {stream: s, expected_events: ["", b, "", d]}
      - erase_stream: {reference: r3, stream: s, expected_erased: 2}
      - read: {stream: t, expected_events: [e]}
      - erase_subject: {reference: r4, subject: typo, expected_erased: 0}
      - query: {sql: "SELECT reference FROM _erasures WHERE blocker = 'unmatched'", expected_values: [[r4]]}

  - name: erasure_of_several_subjects
    doc: One call erases all subjects within its scope, and an unmatched subject waits for a confirmation.
    backends: [embedded, server, cluster]
    setup:
      - create_stream: {name: s, data_class: NonPHI, save_stream_id: s}
      - create_stream: {name: t, data_class: NonPHI}
      - append: {stream: s, events: [a, twin of held/9, c, d], subjects: [p7, zoë, p8, held/9]}
      - append: {stream: t, events: [e], subjects: [p7]}
      - place_hold: {name: case, subject: held/9}
    steps:
      - erase_subjects: {reference: r, subjects: [], stream: s, expected_error: INVALID_ARGUMENT}
      - erase_subjects: {reference: r, subjects: [p7, ""], expected_error: INVALID_ARGUMENT, expected_error_detail_contains: "subjects[1]"}
      - erase_subjects: {reference: r, subjects: [p7], prefix: t, dry_run: true, expected_subjects: [[p7, 1, false, []]]}
      - erase_subjects:
          {reference: r, subjects: [p7, zoë], stream: s, offsets: [1], dry_run: true,
           expected_receipt_contains: [[$s, 1, 2]], expected_held_mentions: [[$s, 1, 2]]}
      - erase_subjects:
          {reference: r, subjects: [p7, zoë, "P8 ", p7], dry_run: true,
           expected_subjects: [[p7, 2, false, []], [zoë, 1, false, []], ["P8 ", 0, true, [p8]], [p7, 2, false, []]]}
      - read: {stream: s, expected_events: [a, twin of held/9, c, d]}
      - erase_subjects:
          {reference: r, subjects: [p7, zoë, "P8 "], expected_unconfirmed: 2, expected_new_events: 0,
           expected_subjects_contains: ["P8 ", 0, true, [p8]]}
      - read: {stream: s, expected_events: ["", "", c, d]}
      - removal_status: {reference: r, expected_erased: 3}
      - resolve_erasure: {reference: r, accept_unmatched: true, dry_run: true}
      - query: {sql: "SELECT count(*) FROM _erasures WHERE blocker = 'unmatched'", expected_values: [[1]]}
      - resolve_erasure: {reference: r, accept_unmatched: true, expected_unconfirmed: 1, expected_subjects: []}
      - query: {sql: "SELECT count(*) FROM _erasures WHERE blocker = 'unmatched'", expected_values: [[0]]}

  - name: erasure_with_a_similar_spelling
    doc: Events whose subject differs only in case or spaces keep a request open until they are erased or accepted.
    backends: [embedded, server, cluster]
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - append: {stream: s, events: [a, b, c, d], subjects: [p7, P7, p8, "p8 "]}
    steps:
      - erase_subjects: {reference: r7, subjects: [p7], expected_unconfirmed: 1, expected_subjects: [[p7, 1, false, [P7]]]}
      - erase_subject: {reference: r8, subject: p8, expected_erased: 1}
      - resolve_erasure: {reference: r7, accept_similar: true, dry_run: true}
      - query: {sql: "SELECT reference, events FROM _erasures WHERE blocker = 'similar' ORDER BY 1", expected_values: [[r7, 1], [r8, 1]]}
      - resolve_erasure: {reference: r7, accept_similar: true, expected_unconfirmed: 0}
      - erase_subjects: {reference: r8, subjects: ["p8 "], expected_unconfirmed: 0}
      - query: {sql: "SELECT count(*) FROM _erasures WHERE blocker = 'similar'", expected_values: [[0]]}
      - read: {stream: s, expected_events: ["", b, "", ""]}

  - name: resolving_an_erasure
    doc: Kept events and new events are erased only by a decision, which needs nothing but the reference.
    backends: [embedded, server, cluster]
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - append: {stream: s, events: [a, b], subjects: [p7, p8]}
      - place_hold: {name: case, stream: s}
      - erase_subjects: {reference: r7, subjects: [p7]}
      - erase_subjects: {reference: r8, subjects: [p8]}
      - append: {stream: s, events: [c, d], subjects: [p7, p8]}
      - release_hold: {name: case}
    steps:
      - resolve_erasure: {reference: r7, expected_error: INVALID_ARGUMENT}
      - resolve_erasure: {reference: r7, erase_new: true, keep_new: true, expected_error: INVALID_ARGUMENT}
      - resolve_erasure: {reference: other, erase_kept: true, expected_error: INVALID_ARGUMENT}
      - resolve_erasure: {reference: r7, erase_kept: true, dry_run: true}
      - read: {stream: s, expected_events: [a, b, c, d]}
      - resolve_erasure: {reference: r7, erase_kept: true, expected_new_events: 1}
      - resolve_erasure: {reference: r8, erase_kept: true, expected_new_events: 1}
      - read: {stream: s, expected_events: ["", "", c, d]}
      - resolve_erasure: {reference: r7, erase_new: true, expected_new_events: 0}
      - resolve_erasure: {reference: r8, keep_new: true, expected_new_events: 0}
      - read: {stream: s, expected_events: ["", "", "", d]}

  - name: stream_names_as_scopes
    doc: A name limits a call to its stream. A name of digits is not an id.
    setup:
      - create_stream: {name: first, data_class: NonPHI}
      - create_stream: {name: "2", data_class: NonPHI}
      - create_stream: {name: "3", data_class: NonPHI}
      - create_stream: {name: "1", data_class: NonPHI}
      - append: {stream: first, events: [a, b, c], subjects: [p, q, r]}
      - append: {stream: "1", events: [a, b, c, d], subjects: [p, q, r, p]}
    steps:
      - set_policy: {stream: {name: first}, keep_for_ms: 1000, dry_run: true, expected_streams: 1}
      - place_hold: {name: counted, stream: {name: "1"}, expected_events: 4}
      - release_hold: {name: counted}
      - place_hold: {name: case, stream: {name: first}, expected_created: true}
      - erase_stream: {reference: r1, stream: {name: first}, expected_erased: 0, expected_kept: 3}
      - erase_subject: {reference: r2, subject: p, stream: {name: "1"}, expected_erased: 2, expected_kept: 0}
      - erase_subjects: {reference: r3, subjects: [q], stream: {name: "1"}}
      - erase_stream: {reference: r4, stream: {name: "1"}, expected_erased: 1}
      - query: {sql: 'SELECT count(data) FROM "first"', expected_values: [[3]]}

  - name: unknown_stream_names_never_widen_a_call
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - append: {stream: s, events: [a], subjects: [p]}
    steps:
      - erase_subject: {reference: r, subject: p, stream: {name: missing}, expected_error: STREAM_NOT_FOUND}
      - erase_subject: {reference: r, subject: p, stream: {name: ""}, expected_error: INVALID_ARGUMENT}
      - erase_subject: {reference: r, subject: p, stream: {name: "0"}, expected_error: STREAM_NOT_FOUND}
      - erase_subject: {reference: r, subject: p, stream: {name: {repeat: x, times: 256}}, expected_error: LIMIT_EXCEEDED}
      - erase_subjects: {reference: r, subjects: [p], stream: {name: missing}, expected_error: STREAM_NOT_FOUND}
      - place_hold: {name: case, stream: {name: missing}, expected_error: STREAM_NOT_FOUND}
      - place_hold: {name: case, stream: {name: ""}, expected_error: INVALID_ARGUMENT}
      - set_policy: {stream: {name: missing}, keep_for_ms: 100000, expected_error: STREAM_NOT_FOUND}
      - erase_subject: {reference: r, subject: p, expected_erased: 1}

  - name: stream_names_follow_a_recreated_stream
    doc: A client that has cached the deleted stream's id acts on the new stream.
    backends: [embedded, server, cluster]
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - place_hold: {name: early, stream: {name: s}, expected_events: 0}
      - release_hold: {name: early}
      - connect: {client: other}
      - delete_stream: {client: other, stream: s}
      - create_stream: {client: other, name: s, data_class: NonPHI}
      - append: {client: other, stream: s, events: [a, b]}
    steps:
      - erase_stream: {reference: r, stream: {name: s}, expected_erased: 2}

  - name: only_damaged_blocks_are_given_up
    doc: A repeat, which finds the block's events erased, succeeds without effect.
    backends: [embedded, server, cluster]
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - append: {stream: s, events: [a, b]}
    steps:
      - give_up_block: {stream: s, offset: 1, expected_error: INVALID_ARGUMENT}
      - give_up_block: {stream: s, offset: 2, dry_run: true, expected_error: INVALID_ARGUMENT}
      - read: {stream: s, expected_events: [a, b]}
      - erase_stream: {reference: r, stream: s, expected_erased: 2}
      - give_up_block: {stream: s, offset: 1, expected_first_offset: 0, expected_end_offset: 2, expected_events: 0}
      - verify_cluster: {stream: s, expected_count: 2, expected_given_up: 0, expected_supplied_times: 0}

  - name: stream_names_in_groups
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - create_stream: {name: t, data_class: NonPHI}
      - append: {stream: s, events: [a, b, c]}
      - consume: {name: g, partitions: 1, unordered_streams: true, wanted: 3, fail_offsets: [0, 1], max_attempts: 1}
    steps:
      - discard_parked: {name: g, stream: {name: missing}, expected_error: STREAM_NOT_FOUND}
      - discard_parked: {name: g, stream: {name: t}, expected_events: 0}
      - discard_parked: {name: g, stream: {name: s}, offsets: [0], expected_events: 1}
      - replay_parked: {name: g, stream: {name: s}, expected_events: 1}

  - name: stream_names_as_arguments
    setup:
      - create_stream: {name: other, data_class: NonPHI}
      - create_stream: {name: s, data_class: NonPHI}
      - append: {stream: s, events: [a, b, c]}
      - verify: {stream: s, save_head: head}
      - signed_checkpoint: {}
    steps:
      - verify: {stream: {name: s}, expected_count: 3, expected_head: $head}
      - verify_locally: {stream: {name: s}, expected_valid: true, expected_head: $head}
      - verify_cluster: {stream: {name: s}, expected_count: 3}
      - verify: {stream: {name: missing}, expected_error: STREAM_NOT_FOUND}
      - verify: {stream: {name: ""}, expected_error: INVALID_ARGUMENT}
      - prove: {stream: {name: s}, offset: 2, allow_other_subjects: true}
      - erase_offsets: {reference: r1, stream: {name: s}, offsets: [0], expected_erased: 1}
      - erase_stream: {reference: r2, stream: {name: s}, expected_erased: 2}
      - give_up_block: {stream: {name: s}, offset: 0, expected_events: 0}
      - delete_stream: {stream: {name: s}, expected_deleted: true}
      - delete_stream: {stream: {name: s}, expected_error: STREAM_NOT_FOUND}

  - name: stream_names_need_no_other_permission
    doc: A name works for each caller for whom the id works.
    backends: [server]
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - append: {stream: s, events: [a]}
      - connect: {client: reader, token: reader}
      - connect: {client: auditor, token: auditor}
      - connect: {client: service, token: service}
      - acting_for: {client: service, user: ada, as: ada}
      - signed_checkpoint: {}
    steps:
      - verify: {client: reader, stream: {name: s}, expected_count: 1}
      - verify: {client: auditor, stream: {name: _audit}, expected_valid: true}
      - verify: {client: auditor, stream: {name: s}, expected_count: 1}
      - prove: {client: service, stream: {name: s}, offset: 0, expected_error: PERMISSION_DENIED}
      - prove: {client: ada, stream: {name: s}, offset: 0}
      - erase_stream: {client: reader, reference: r, stream: {name: s}, expected_error: PERMISSION_DENIED}

  - name: skipping_by_stream_name
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - append: {stream: s, events: [a, b], subjects: [p, q]}
      - consume: {name: g, partitions: 1, wanted: 2, fail_offsets: [0], max_attempts: 1}
    steps:
      - skip_event: {name: g, stream: {name: s}, offset: 0, expected_events: 1}

  - name: transactions_by_stream_name
    doc: Names and ids mix. A transaction with an unknown or repeated stream appends nothing.
    backends: [embedded, server, cluster]
    setup:
      - connect: {client: other}
      - create_stream: {client: other, name: a, data_class: NonPHI}
      - create_stream: {client: other, name: b, data_class: NonPHI, save_stream_id: b}
      - create_stream: {client: other, name: c, data_class: NonPHI}
    steps:
      - transact: {streams: [{name: a}, c, {name: b}], counts: [1, 1, 2], events: [a, c, b, b], expected_first_offsets: [0, 0, 0]}
      - transact: {streams: [{name: b}], counts: [1], offsets: [0], events: [x], expected_error: OFFSET_MISMATCH, expected_error_stream_id: $b}
      - transact: {streams: [{name: a}, {name: missing}], counts: [1, 1], events: [x, x], expected_error: STREAM_NOT_FOUND}
      - transact: {streams: [{name: a}, {name: ""}], counts: [1, 1], events: [x, x], expected_error: INVALID_ARGUMENT}
      - transact: {streams: [{name: "a\n=b"}], counts: [1], events: [x], expected_error: INVALID_ARGUMENT}
      - transact: {streams: [{name: a}, a], counts: [1, 1], events: [x, x], expected_error: INVALID_ARGUMENT}
      - transact: {streams: [{name: a}], counts: [1], events: [d], unchanged_streams: [b], unchanged_offsets: [2], condition_subjects: [p], condition_offsets: [0], condition_streams: [c]}
      - read: {stream: a, expected_events: [a, d]}
      - read: {stream: b, expected_events: [b, b]}

  - name: transactions_and_recreated_streams
    doc: A name leads to the new stream, but offsets of the deleted one are rejected once.
    setup:
      - create_stream: {name: a, data_class: NonPHI}
      - create_stream: {name: b, data_class: NonPHI}
      - connect: {client: other}
      - create_stream: {client: other, name: c, data_class: NonPHI}
      - delete_stream: {client: other, stream: a}
      - delete_stream: {client: other, stream: b}
      - create_stream: {client: other, name: a, data_class: NonPHI}
      - create_stream: {client: other, name: b, data_class: NonPHI}
      - append: {client: other, stream: b, events: [new]}
    steps:
      - transact: {streams: [{name: c}, {name: a}], counts: [1, 1], events: [c, a]}
      - transact: {streams: [{name: a}, {name: b}], counts: [1, 1], offsets: [null, 1], events: [x, x], expected_error: STREAM_NOT_FOUND}
      - transact: {streams: [{name: b}], counts: [1], offsets: [1], events: [b]}
      - read: {stream: a, expected_events: [a]}
      - read: {stream: b, expected_events: [new, b]}

  - name: conditions_by_stream_name
    setup:
      - connect: {client: other}
      - create_stream: {client: other, name: a, data_class: NonPHI}
      - create_stream: {client: other, name: b, data_class: NonPHI, save_stream_id: b}
      - append: {client: other, stream: b, events: [b], subjects: [p]}
    steps:
      - transact: {streams: [a], counts: [1], events: [x], unchanged_streams: [{name: b}], unchanged_offsets: [0], expected_error: OFFSET_MISMATCH, expected_error_stream_id: $b}
      - transact: {streams: [a], counts: [1], events: [x], condition_subjects: [p, p], condition_offsets: [0, 0], condition_streams: [a, {name: b}], expected_error: OFFSET_MISMATCH, expected_error_stream_id: $b}
      - transact: {streams: [{name: a}], counts: [1], events: [a], unchanged_streams: [{name: b}], unchanged_offsets: [1], condition_subjects: [p], condition_offsets: [1], condition_streams: [{name: b}]}
      - append: {stream: b, events: [x], condition_subjects: [p], condition_offsets: [0], condition_streams: [{name: b}], expected_error: OFFSET_MISMATCH}
      - append: {stream: b, events: [x], condition_subjects: [p], condition_offsets: [1], condition_streams: [{name: missing}], expected_error: STREAM_NOT_FOUND}
      - append: {stream: {name: b}, events: [c], condition_subjects: [p], condition_offsets: [1], condition_streams: [{name: b}], expected_first_offset: 1}
      - read: {stream: a, expected_events: [a]}

  - name: deleting_a_stream
    doc: Only a stream without events or holds can be deleted. Its id then fails, and its name is free.
    backends: [embedded, server, cluster]
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - append: {stream: s, events: [a]}
    steps:
      - delete_stream: {stream: s, expected_error: INVALID_ARGUMENT, expected_error_detail_contains: it has events}
      - erase_stream: {reference: r, stream: s, expected_erased: 1}
      - place_hold: {name: case, stream: s}
      - delete_stream: {stream: s, expected_error: RETAINED}
      - release_hold: {name: case}
      - delete_stream: {stream: s, dry_run: true, expected_deleted: true}
      - delete_stream: {stream: s, expected_deleted: true}
      - delete_stream: {stream: s, expected_deleted: false}
      - append: {stream: s, events: [b], expected_error: STREAM_NOT_FOUND}
      - create_stream: {name: s, data_class: PHI}
      - append: {stream: s, events: [c], expected_first_offset: 0}

  - name: deleting_streams_by_policy
    doc: Expiry deletes the streams that it empties, which ends their subscriptions.
    backends: [embedded, server]
    setup:
      - create_stream: {name: cart, data_class: NonPHI}
      - create_stream: {name: other, data_class: NonPHI}
      - append: {stream: cart, events: [a]}
      # The event becomes due while this waits for nothing.
      - subscribe: {stream: cart, from_offset: 1}
      - next: {timeout_ms: 20, expected_count: 0}
    steps:
      - set_policy: {prefix: cart, delete_empty: true, expected_error: INVALID_ARGUMENT}
      - set_policy: {prefix: cart, expire_after_ms: 1, delete_empty: true, expected_streams: 1}
      - expire: {expected_expired: 1, expected_deleted_streams: 1}
      - list_streams: {expected_names: [other]}
      - next: {expected_error: STREAM_NOT_FOUND}

  - name: summaries_protect_histories
    doc: An event expires only if its subject has a later summary, unless the policy lets summaries expire too.
    backends: [embedded, server]
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - append: {stream: s, events: [a], subjects: [p7], types: [moved]}
      - append: {stream: s, events: [b], subjects: [p7], types: [closed]}
      - append: {stream: s, events: [c], subjects: [p8], types: [moved]}
      # The events become due while this waits for nothing.
      - subscribe: {stream: s, from_offset: 3}
      - next: {timeout_ms: 20, expected_count: 0}
    steps:
      - set_policy: {stream: s, expire_summaries: true, expected_error: INVALID_ARGUMENT}
      - set_policy: {stream: s, summary_types: "closed, closed.v1", expected_streams: 1}
      - set_policy: {stream: s, expire_after_ms: 1}
      - expire_with_reasons: {dry_run: true, expected_kept_for_summary: 2, expected_kept_by_hold: 0}
      - expire: {expected_expired: 1, expected_kept: 2}
      - read: {stream: s, from_offset: 1, expected_events: [b, c]}
      - set_policy: {stream: s, expire_after_ms: 1, expire_summaries: true}
      - expire: {expected_expired: 2, expected_kept: 0}

  - name: settling_an_erasure
    doc: Settling needs an existing request and a reason, and never hides events that are known to be kept.
    backends: [embedded]
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - append: {stream: s, events: [a, b], subjects: [p7, p8]}
      - place_hold: {name: case, subject: p7}
    steps:
      - settle_erasure: {reference: r, reason: repeated, expected_error: INVALID_ARGUMENT, expected_error_detail_contains: no such erasure}
      - erase_subject: {reference: r, subject: p7, expected_kept: 1}
      - settle_erasure: {reference: r, reason: "", expected_error: INVALID_ARGUMENT}
      - settle_erasure: {reference: r, reason: repeated, expected_calls: 0, expected_kept: 1}
      - removal_status: {reference: r, expected_kept: 1}

  - name: removal_permissions
    doc: Erasure and expiry need allow_removal.
    backends: [server]
    setup:
      - connect: {client: operator, token: operator}
    steps:
      - erase_subject: {client: operator, reference: r, subject: p7, expected_error: PERMISSION_DENIED, expected_error_detail_contains: allow_removal}
      - expire: {client: operator, expected_error: PERMISSION_DENIED}
      - settle_erasure: {client: operator, reference: r, reason: repeated, expected_error: PERMISSION_DENIED}
      - removal_status: {client: operator, expected_is_expiry_suspended: false}

  - name: clock
    doc: A correct clock raises no warning, and another date cannot confirm it.
    backends: [embedded, server, cluster]
    steps:
      - clock_status: {expected_warning: "", expected_suspension: ""}
      - confirm_clock: {date: {date: today}, expected_accepted_jump: false, expected_resumed: false}
      - confirm_clock: {date: "2001-02-03", expected_error: INVALID_ARGUMENT, expected_error_detail_contains: "clock shows"}
      - confirm_clock: {date: today, expected_error: INVALID_ARGUMENT, expected_error_detail_contains: YYYY-MM-DD}

  - name: expiry
    doc: Reads and subscriptions fail at expired events, unless they choose to skip them.
    backends: [embedded, server, cluster]
    setup:
      - create_stream: {name: s, data_class: NonPHI, save_stream_id: s}
      - append: {stream: s, events: [a, b], types: [t, t]}
      - set_policy: {stream: s, expire_after_ms: 1}
      # The events reach that age while this waits for nothing.
      - subscribe: {stream: s, from_offset: 2, subscription: live}
      - next: {subscription: live, timeout_ms: 20, expected_count: 0}
    steps:
      - expire: {dry_run: true, expected_expired: 2}
      - expire: {expected_expired: 2, expected_kept: 0, expected_ranges: [[$s, 0, 2]], expected_readers: []}
      - append: {stream: s, events: [c], types: [t], expected_first_offset: 2}
      - next: {subscription: live, expected_events: [c]}
      - read: {stream: s, expected_error: REMOVED, expected_error_reason: 5, expected_error_retryable: false}
      - read_all: {stream: s, backwards: true, expected_error: REMOVED}
      - read: {stream: s, skip_expired: true, expected_offsets: [2], expected_resume_offset: 3}
      - read_all: {stream: s, skip_expired: true, expected_offsets: [2]}
      - read_all: {stream: s, backwards: true, skip_expired: true, expected_offsets: [2]}
      - read_filtered: {stream: s, with_types: [t], skip_expired: true, expected_offsets: [2]}
      - subscribe: {stream: s, skip_expired: true}
      - next: {expected_offsets: [2], expected_events: [c]}
      - follow: {subscription: all, skip_expired: true}
      - next: {subscription: all, expected_offsets: [2]}
      - reader: {name: r, subscription: named, skip_expired: true}
      - next: {subscription: named, expected_offsets: [2]}
      - query: {sql: "SELECT kind, first_offset, end_offset FROM _removals", expected_values: [[expired, 0, 2]]}

  # Worker groups.

  - name: group_resumes
    doc: A worker commits what it has handled, and the next one continues there.
    setup:
      - create_stream: {name: other, data_class: NonPHI}
      - create_stream: {name: s, data_class: PHI}
      - append: {stream: other, events: [x]}
      - append: {stream: s, events: [a, b, c], subjects: [p, p, p]}
    steps:
      - consume: {name: g, prefix: s, wanted: 2, expected_offsets: [0, 1]}
      - group_status: {name: g, expected_workers: 0, expected_parked: []}
      - consume: {name: g, prefix: s, expected_offsets: [2]}
      - consume: {name: second, prefix: s, expected_offsets: [0]}
      - rewind_reader: {name: g}
      - consume: {name: g, prefix: s, wanted: 3, expected_offsets: [0, 1, 2]}

  - name: group_retries
    doc: A failing event is retried, and delays only its own partition.
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - append: {stream: s, events: [a, b, c], subjects: [p, p, q]}
    steps:
      - consume: {name: g, wanted: 2, fail_offsets: [0], backoff_ms: 3600000, expected_offsets: [0, 2]}
      - consume: {name: g, wanted: 4, fail_offsets: [0, 0], backoff_ms: 1, max_backoff_ms: 2, expected_offsets: [0, 0, 0, 1]}

  - name: group_parks
    doc: An event is parked after its last attempt, until it is replayed or discarded.
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - append: {stream: s, events: [a, b, c]}
    steps:
      - consume: {name: g, unordered_streams: true, wanted: 5, fail_offsets: [0, 0, 1, 1], max_attempts: 2, backoff_ms: 1, expected_offsets: [0, 0, 1, 1, 2]}
      - discard_parked: {name: g, stream: s, offsets: [0], expected_events: 1}
      - replay_parked: {name: g, expected_events: 1}
      - consume: {name: g, expected_offsets: [1]}
      - group_status: {name: g, expected_parked: []}

  - name: group_keeps_a_subject_in_order
    doc: Later events wait behind a parked one, also for the next worker, and follow its replay.
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - append: {stream: s, events: [a, b, c], subjects: [p, p, q]}
    steps:
      - consume: {name: g, partitions: 1, wanted: 2, fail_offsets: [0], max_attempts: 1, expected_offsets: [0, 2]}
      - append: {stream: s, events: [d, e], subjects: [p, q]}
      - consume: {name: g, expected_offsets: [4]}
      - group_status: {name: g, expected_lag_events: 2}
      - replay_parked: {name: g, expected_events: 1}
      - consume: {name: g, wanted: 3, expected_offsets: [0, 1, 3]}
      - blocking_events: {name: g, expected_events: []}

  - name: group_keeps_a_stream_in_order
    doc: Events without a subject wait behind a parked one of their stream, except in a job queue.
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - create_stream: {name: t, data_class: NonPHI}
      - append: {stream: s, events: [a, b, c], subjects: [null, null, p]}
      - append: {stream: t, events: [d]}
    steps:
      - consume: {name: g, partitions: 1, wanted: 3, fail_offsets: [0], max_attempts: 1, expected_offsets: [0, 2, 0]}
      - replay_parked: {name: g, expected_events: 1}
      - consume: {name: g, wanted: 2, expected_offsets: [0, 1]}
      - consume: {name: jobs, partitions: 1, unordered_streams: true, wanted: 3, fail_offsets: [0], max_attempts: 1, expected_offsets: [0, 1, 2]}

  - name: group_obeys_signals
    doc: An outage does not count as an attempt, and a permanent failure is parked without a retry.
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - append: {stream: s, events: [a, b], subjects: [p, q]}
    steps:
      - consume: {name: outage, partitions: 1, wanted: 4, fail_offsets: [0, 0], signal: retry_later, max_attempts: 1, backoff_ms: 1, expected_offsets: [0, 0, 0, 1]}
      - consume: {name: poison, partitions: 1, wanted: 2, fail_offsets: [0], signal: park, handler_timeout_ms: 60000, expected_offsets: [0, 1]}
      - discard_parked: {name: poison, expected_events: 1}

  - name: group_takes_batches
    doc: A failed batch is delivered event by event, and a notice is never part of one.
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - append: {stream: s, events: [a, b, c, d, e], subjects: [p, q, p, q, r]}
    steps:
      - consume: {name: g, batch_size: 3, wanted: 2, expected_offsets: [0, 1, 2, 3, 4], expected_batches: [3, 2]}
      - consume: {name: h, batch_size: 2, wanted: 4, fail_offsets: [1], max_attempts: 1, expected_offsets: [0, 1, 0, 1, 2, 3], expected_batches: [2, 1, 1, 2]}
      - erase_subject: {reference: r, subject: q}
      - consume: {name: i, batch_size: 9, removals: true, wanted: 2, expected_batches: [3], expected_removed_offsets: [1, 3]}
      - consume: {name: j, batch_size: 10001, expected_error: INVALID_ARGUMENT}

  - name: group_rejects_a_gap
    doc: A wider prefix that covers passed events needs a rewind, or accept_gap.
    setup:
      - create_stream: {name: x-a, data_class: NonPHI}
      - create_stream: {name: x-b, data_class: NonPHI}
      - append: {stream: x-b, events: [b0]}
      - append: {stream: x-a, events: [a0]}
    steps:
      - consume: {name: g, prefix: x-a, partitions: 1, expected_offsets: [0]}
      - consume: {name: g, prefix: x-, expected_error: OFFSET_OUT_OF_RANGE}
      - append: {stream: x-b, events: [b1]}
      - consume: {name: g, prefix: x-, accept_gap: true, expected_offsets: [1]}

  - name: group_rejects_an_added_type
    doc: A type with passed events needs a rewind, or accept_gap. An empty list is no wider filter.
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - append: {stream: s, events: [a, b], types: [refunded, paid]}
    steps:
      - consume: {name: g, with_types: [paid], partitions: 1, expected_offsets: [1]}
      - consume: {name: g, with_types: [paid, refunded], expected_error: OFFSET_OUT_OF_RANGE, expected_error_reason: 18}
      - consume: {name: g, with_subjects: [], expected_error: INVALID_ARGUMENT}
      - append: {stream: s, events: [c], types: [refunded]}
      - consume: {name: g, with_types: [paid, refunded], accept_gap: true, expected_offsets: [2]}

  - name: group_can_be_awaited
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - append: {stream: s, events: [a], save_position: first}
      - append: {stream: s, events: [b], save_position: second}
    steps:
      - consume: {name: g, expected_identities: [STREAM-0-TIME]}
      - wait_for_reader: {name: g, position: $first, expected_position: $first}
      - wait_for_reader: {name: g, position: $second, timeout_ms: 50, expected_error: TIMEOUT}
      - wait_for_reader: {name: g, position: 1000000, expected_error: OFFSET_OUT_OF_RANGE}

  - name: group_receives_removals
    doc: A group that was offline receives the notice, and no worker receives an erased event.
    setup:
      - create_stream: {name: s, data_class: PHI}
      - append: {stream: s, events: [a, b, c], subjects: [p, q, p]}
    steps:
      - consume: {name: g, partitions: 1, removals: true, wanted: 2, fail_offsets: [0], max_attempts: 1, expected_offsets: [0, 1]}
      - erase_subject: {reference: r, subject: p}
      - replay_parked: {name: g}
      - append: {stream: s, events: [d]}
      - consume: {name: g, removals: true, wanted: 2, expected_offsets: [3], expected_removed_offsets: [0, 2]}

  - name: group_mistakes
    doc: A group keeps its number of partitions, and shares its namespace with named readers.
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - append: {stream: s, events: [a, b]}
      - consume: {name: g, partitions: 2}
      - reader: {name: r}
    steps:
      - consume: {name: g, partitions: 3, expected_error: INVALID_ARGUMENT}
      - consume: {name: r, expected_error: INVALID_ARGUMENT}
      - reader: {name: g, subscription: other, expected_error: INVALID_ARGUMENT}
      - consume: {name: "", expected_error: INVALID_ARGUMENT}
      - consume: {name: large, partitions: 1000000, expected_error: LIMIT_EXCEEDED}
      - delete_reader: {name: g}
      - consume: {name: g, partitions: 3, expected_offsets: [0]}

  - name: group_permissions
    doc: A group needs only the reader role, and belongs to the principal that created it.
    backends: [server]
    setup:
      - create_stream: {name: s, data_class: PHI}
      - append: {stream: s, events: [a, b]}
      - connect: {client: reader, token: reader}
      - connect: {client: writer, token: writer}
    steps:
      - consume: {client: reader, name: g, expected_offsets: [0]}
      - consume: {client: writer, name: g, expected_error: PERMISSION_DENIED}

  # --- Aggregates -------------------------------------------------------------------------------------
  # The snapshots below have the false total 1000, which survives only if the aggregate uses them.
  - name: reads_and_writes_check_a_history
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - append: {stream: s, events: [a0, b1], subjects: [a, b], save_position: first}
      - append: {stream: s, events: [a2, c3], subjects: [a, c], save_position: second}
    steps:
      - read: {stream: s, as_of: $first, expected_count: 2, expected_stream_end_offset: 2}
      - read: {stream: s, as_of: $first, backwards: true, expected_offsets: [1, 0]}
      - erase_offsets: {reference: r, stream: s, offsets: [2]}
      - read_filtered: {stream: s, with_subjects: [a], whole_history: true, expected_error: REMOVED}
      - read_filtered: {stream: s, with_subjects: [b], whole_history: true, expected_offsets: [1]}
      - read_filtered: {stream: s, with_subjects: [a], from_offset: 3, history_position: $second, expected_error: REMOVED}
      - read_filtered: {stream: s, with_subjects: [c], from_offset: 4, history_position: $second, expected_count: 0}
      - read_filtered: {stream: s, with_subjects: [a], whole_history: true, backwards: true, expected_error: REMOVED}
      - read_all: {stream: s, with_subjects: [b], whole_history: true, page_events: 1, expected_offsets: [1]}
      - read: {stream: s, from_offset: 2, history_position: $first, expected_count: 2}
      - read: {stream: s, from_offset: 4, history_position: $second, expected_error: REMOVED}
      - append: {stream: s, events: [x], history_position: $second, expected_error: REMOVED}
      - append: {stream: s, events: [x], history_position: $second, condition_subjects: [a], condition_offsets: [3], expected_error: REMOVED}
      - append: {stream: s, events: [x], history_position: $second, condition_subjects: [b], condition_offsets: [2], expected_count: 1}

  - name: aggregate_loads_and_executes
    setup: [{create_stream: {name: s, data_class: NonPHI}}]
    steps:
      - aggregate: {stream: s, expected_total: 0, expected_event_count: 0, expected_decided_on: []}
      - aggregate: {stream: s, add: [1, 2], expected_total: 3, expected_decided_on: [0], expected_resume_offset: 2, expected_last_offset: 1, save_last_timestamp_ns: t}
      - read: {stream: s, expected_types: [added, added], expected_timestamps: [$t, $t]}
      - aggregate: {stream: s, add: [], expected_total: 3, expected_decided_on: [3]}
      - stream_info: {stream: s, expected_next_offset: 2}
      - append: {stream: s, events: ['{"amount": 4}'], types: [added]}
      - aggregate: {stream: s, expected_total: 7, expected_event_count: 3}
      - aggregate: {stream: s, subject: "", expected_error: INVALID_ARGUMENT}
      - aggregate: {stream: s, max_attempts: 0, expected_error: INVALID_ARGUMENT}
      - append: {stream: s, events: ["{}"], types: [unknown]}
      - aggregate: {stream: s, expected_error: INVALID_ARGUMENT}

  - name: aggregate_resumes_from_a_snapshot
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - aggregate: {stream: s, add: [1, 2]}
      - aggregate: {stream: s, save_snapshot: saved}
    steps:
      - aggregate: {stream: s, snapshot: $saved, false_total: 1000, expected_total: 1000}
      - aggregate: {stream: s, add: [4]}
      - aggregate: {stream: s, snapshot: $saved, expected_total: 7}
      - aggregate: {stream: s, snapshot: $saved, false_total: 1000, add: [8], expected_decided_on: [1000, 1004], expected_total: 1012, expected_event_count: 4, expected_resume_offset: 4}

  - name: aggregate_discards_a_snapshot_after_an_erasure
    doc: Any erasure in its stream invalidates the snapshot of a whole stream.
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - create_stream: {name: other, data_class: NonPHI}
      - append: {stream: other, events: [a]}
      - aggregate: {stream: s, add: [1, 2]}
      - aggregate: {stream: s, save_snapshot: saved}
      - aggregate: {stream: s, add: [4, 8]}
    steps:
      - erase_offsets: {reference: r1, stream: other, offsets: [0]}
      - aggregate: {stream: s, snapshot: $saved, false_total: 1000, expected_total: 1012}
      - erase_offsets: {reference: r2, stream: s, offsets: [2]}
      - aggregate: {stream: s, snapshot: $saved, false_total: 1000, skip_removed: true, expected_total: 11}
      - erase_offsets: {reference: r3, stream: s, offsets: [0]}
      - aggregate: {stream: s, snapshot: $saved, false_total: 1000, skip_removed: true, expected_total: 10}
      - aggregate: {stream: s, snapshot: $saved, false_total: 1000, expected_error: REMOVED}
      - aggregate: {stream: s, expected_error: REMOVED}

  - name: aggregate_discards_a_snapshot_after_expiry
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - aggregate: {stream: s, add: [1, 2]}
      - aggregate: {stream: s, save_snapshot: saved}
      - set_policy: {stream: s, expire_after_ms: 1}
      # The events reach that age while this waits for nothing.
      - subscribe: {stream: s, from_offset: 2}
      - next: {timeout_ms: 20, expected_count: 0}
      - expire: {expected_expired: 2}
    steps:
      - aggregate: {stream: s, snapshot: $saved, false_total: 1000, expected_error: REMOVED}
      - aggregate: {stream: s, snapshot: $saved, false_total: 1000, skip_removed: true, add: [4], expected_decided_on: [1000, 0], expected_total: 4, expected_resume_offset: 3}

  - name: aggregate_discards_a_snapshot_of_another_history
    doc: After a restore, a snapshot has a version that the history never had. One of release 0.1.1 has none.
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - aggregate: {stream: s, add: [1, 2]}
      - aggregate: {stream: s, save_position: p, save_last_timestamp_ns: t, save_version: v}
    steps:
      - aggregate: {stream: s, snapshot: [1000, 2, $p, 2, 1, $t, $v, 1], expected_total: 1000}
      - aggregate: {stream: s, snapshot: [1000, 2, $p, 2, 1, $t+1, $v+1, 1], expected_total: 3}
      - aggregate: {stream: s, snapshot: [1000, 3, $p+1, 3, 2, $t, $v+1, 1], expected_total: 3}
      - aggregate: {stream: s, snapshot: [1000, 2, $p, 2, 1, $t, 0, 0], expected_total: 3, expected_version: $v}
      - aggregate: {stream: s, snapshot: [1000, 2, $p, 2, 1, $t, 0, 0], add: [4], expected_decided_on: [3], expected_total: 7}
      - aggregate: {stream: s, snapshot: [1000, 9, $p+100, 9, 8, $t, $v+1, 1], add: [8], expected_total: 15, expected_event_count: 4}

  - name: aggregate_finds_a_gap_in_a_subject
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - aggregate: {stream: s, subject: a, add: [1]}
      - aggregate: {stream: s, subject: b, add: [10]}
      - aggregate: {stream: s, subject: a, add: [2, 4], expected_total: 7, expected_event_count: 3}
    steps:
      - query: {sql: "SELECT subject, metadata ->> 'subjectsequence' FROM s ORDER BY id", expected_values: [[a, 0], [b, 0], [a, 1], [a, 2]]}
      - erase_offsets: {reference: r1, stream: s, offsets: [2]}
      - aggregate: {stream: s, subject: a, expected_error: REMOVED}
      - aggregate: {stream: s, subject: a, skip_removed: true, expected_total: 5}
      - aggregate: {stream: s, subject: b, expected_total: 10}
      - erase_subject: {reference: r2, subject: a}
      - aggregate: {stream: s, subject: a, expected_total: 0, expected_event_count: 0}

  - name: aggregate_repeats_a_request
    doc: A repeat appends nothing, even with a later snapshot. After an erasure, it is rejected.
    setup: [{create_stream: {name: s, data_class: NonPHI}}]
    steps:
      - aggregate: {stream: s, subject: a, add: [1, 2], request_id: r, command_metadata: '{"user": "ann"}', expected_repeated: false, save_commit_position: first}
      - read_filtered: {stream: s, with_subjects: [a], expected_positions: [$first, $first]}
      - query: {sql: "SELECT metadata ->> 'user', metadata ->> 'subjectsequence' FROM s ORDER BY id", expected_values: [[ann, 0], [ann, 1]]}
      - aggregate: {stream: s, subject: b, add: [10], request_id: r, expected_repeated: false}
      - aggregate: {stream: s, subject: a, add: [4], save_snapshot: later}
      - aggregate: {stream: s, subject: a, add: [1, 2], request_id: r, expected_repeated: true, expected_decided_on: [], expected_total: 7, expected_commit_position: $first}
      - aggregate: {stream: s, subject: a, snapshot: $later, add: [1, 2], request_id: r, expected_repeated: true, expected_total: 7}
      - aggregate:
          stream: s
          add: [100]
          request_id: whole
          during_decide: [{append: {stream: s, events: ['{"amount": 100}'], types: [added], request_id: whole}}]
          expected_repeated: true
          expected_total: 117
      - erase_subject: {reference: e, subject: a}
      - aggregate: {stream: s, subject: a, add: [1, 2], request_id: r, expected_error: EVENT_ID_CONFLICT}

  - name: aggregate_ignores_the_expired_events_of_other_subjects
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - aggregate: {stream: s, subject: old, add: [1]}
      - set_policy: {stream: s, expire_after_ms: 1}
      - subscribe: {stream: s, from_offset: 1}
      - next: {timeout_ms: 20, expected_count: 0}
      - expire: {expected_expired: 1}
    steps:
      - aggregate: {stream: s, subject: new, add: [2], expected_decided_on: [0]}
      - aggregate: {stream: s, subject: new, add: [4], expected_total: 6}
      - append: {stream: s, events: ['{"amount": 8}'], types: [added], subjects: [plain]}
      - aggregate: {stream: s, subject: plain, expected_total: 8}

  - name: aggregate_retries_after_a_conflict
    doc: A retry keeps the state and reads only the new events. Other subjects do not conflict.
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - aggregate: {stream: s, subject: a, add: [1]}
      - aggregate: {stream: s, save_snapshot: saved}
    steps:
      - aggregate:
          stream: s
          snapshot: $saved
          false_total: 1000
          add: [2]
          during_decide:
            - &add_to_a {append: {stream: s, events: ['{"amount": 10}'], types: [added], subjects: [a]}}
            - &add_to_b {append: {stream: s, events: ['{"amount": 100}'], types: [added], subjects: [b]}}
          expected_decided_on: [1000, 1010, 1110]
          expected_total: 1112
      - aggregate: {stream: s, subject: a, add: [4], during_decide: [*add_to_a, *add_to_b], expected_decided_on: [11, 21], expected_total: 25}
      - aggregate: {stream: s, expected_total: 227}

  - name: aggregate_reloads_after_an_erasure_during_decide
    setup: [{create_stream: {name: s, data_class: NonPHI}}, {aggregate: {stream: s, subject: a, add: [1, 2]}}]
    steps:
      - aggregate: {stream: s, subject: a, add: [4], during_decide: [{erase_subject: {reference: r1, subject: a}}], expected_decided_on: [3, 0], expected_total: 4}
      - aggregate: {stream: s, skip_removed: true, add: [8], during_decide: [{erase_offsets: {reference: r2, stream: s, offsets: [2]}}], expected_decided_on: [4, 0], expected_total: 8}

  - name: aggregate_rejects_a_subject_that_lost_its_newest_event
    doc: The gap is found in the events of commands and of plain appends alike.
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - aggregate: {stream: s, subject: a, add: [1, 2], save_snapshot: saved}
      - append: {stream: s, events: ['{"amount":5}', '{"amount":6}', '{"amount":7}'], types: [added, added, added], subjects: [b, b, c]}
      - erase_offsets: {reference: r1, stream: s, offsets: [1, 2]}
    steps:
      - aggregate: {stream: s, subject: a, expected_error: REMOVED}
      - aggregate: {stream: s, subject: a, snapshot: $saved, expected_error: REMOVED}
      - aggregate: {stream: s, subject: b, expected_error: REMOVED}
      - aggregate: {stream: s, subject: c, expected_total: 7}
      - aggregate: {stream: s, subject: a, skip_removed: true, add: [4], expected_total: 5}
      - aggregate: {stream: s, subject: a, expected_error: REMOVED}
      - erase_subject: {reference: r2, subject: a}
      - aggregate: {stream: s, subject: a, add: [8], expected_decided_on: [0]}
      - aggregate: {stream: s, subject: a, expected_total: 8}

  - name: aggregate_ignores_the_erasure_of_other_subjects
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - aggregate: {stream: s, subject: x, add: [10]}
      - aggregate: {stream: s, subject: a, add: [1, 2], save_snapshot: saved}
      - aggregate: {stream: s, subject: y, add: [10, 20]}
      - aggregate: {stream: s, subject: z, add: [10]}
    steps:
      - aggregate: {stream: s, subject: new, add: [1], max_attempts: 1, during_decide: [{erase_subject: {reference: r1, subject: z}}], expected_total: 1}
      - erase_offsets: {reference: r2, stream: s, offsets: [3]}
      - aggregate: {stream: s, subject: a, snapshot: $saved, false_total: 1000, add: [4], max_attempts: 1, during_decide: [{erase_subject: {reference: r3, subject: x}}], expected_decided_on: [1000], expected_total: 1004}
      - aggregate: {stream: s, subject: a, add: [8], during_decide: [{erase_offsets: {reference: r4, stream: s, offsets: [1]}}], expected_error: REMOVED}
      - aggregate: {stream: s, subject: a, snapshot: $saved, false_total: 1000, skip_removed: true, expected_total: 6}

  - name: aggregate_starts_from_a_summary
    doc: An erasure before the summary is REMOVED until there is a newer one.
    setup: [{create_stream: {name: s, data_class: NonPHI}}]
    steps:
      - aggregate: {stream: s, subject: a, summaries: true, add: [1, 2], request_id: r, save_commit_position: first}
      # A load that read this event would fail.
      - append: {stream: s, events: ['{"amount":13}', '{"amount":3}'], types: [added, closed], subjects: [a, a]}
      - aggregate: {stream: s, subject: b, summaries: true, close: true, add: [50]}
      - aggregate: {stream: s, subject: a, summaries: true, add: [4], expected_decided_on: [3], expected_total: 7}
      - aggregate: {stream: s, subject: a, summaries: true, add: [8], request_id: r, expected_repeated: true, expected_commit_position: $first, expected_total: 7}
      - erase_offsets: {reference: r1, stream: s, offsets: [2]}
      - aggregate: {stream: s, subject: a, summaries: true, expected_error: REMOVED}
      - aggregate: {stream: s, subject: b, summaries: true, expected_total: 50}
      - aggregate: {stream: s, subject: a, summaries: true, skip_removed: true, close: true, add: [], expected_total: 7}
      - aggregate: {stream: s, subject: a, summaries: true, add: [16], expected_total: 23}
      - aggregate: {stream: s, subject: a, summaries: true, expected_total: 23}

  - name: aggregate_of_a_stream_starts_from_a_summary
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - aggregate: {stream: s, add: [1, 2]}
      - aggregate: {stream: s, close: true, add: [4]}
    steps:
      - aggregate: {stream: s, summaries: true, expected_total: 7, expected_event_count: 4}
      - erase_offsets: {reference: r1, stream: s, offsets: [0]}
      - aggregate: {stream: s, summaries: true, expected_error: REMOVED}
      - aggregate: {stream: s, summaries: true, skip_removed: true, close: true, add: [8]}
      - aggregate: {stream: s, summaries: true, expected_total: 15}

  - name: aggregate_with_a_summary_outlives_an_expiry
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - aggregate: {stream: s, subject: a, add: [1, 2], save_commit_position: early}
      - aggregate: {stream: s, subject: a, add: [4], save_snapshot: saved}
      # The summary stays because it shares a block with a held event.
      - set_policy: {stream: s, pack_blocks: true}
      - append: {stream: s, events: ['{"amount":0}', '{"amount":7}'], types: [added, closed], subjects: [held, a]}
      - place_hold: {name: h, subject: held}
      - set_policy: {stream: s, expire_after_ms: 1}
      - subscribe: {stream: s, from_offset: 5}
      - next: {timeout_ms: 20, expected_count: 0}
      - expire: {expected_expired: 3}
    steps:
      - aggregate: {stream: s, subject: a, expected_error: REMOVED}
      - aggregate: {stream: s, subject: a, as_of: $early, summaries: true, expected_error: REMOVED}
      - aggregate: {stream: s, subject: a, summaries: true, snapshot: $saved, add: [8], expected_total: 15}
      - aggregate: {stream: s, summaries: true, expected_total: 15}

  - name: aggregate_checks_the_expected_version
    doc: A repeat takes precedence over the version, and other subjects do not change it.
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - aggregate: {stream: s, subject: b, add: [10], save_version: of_b}
    steps:
      - aggregate: {stream: s, subject: a, expected_version: 0}
      - aggregate: {stream: s, subject: a, add: [1, 2], if_version: 0, request_id: r, expected_version_at_least: 1, save_version: first, save_snapshot: saved, save_commit_position: p}
      - aggregate: {stream: s, subject: a, expected_version: $first}
      - aggregate: {stream: s, subject: a, add: [1, 2], if_version: 0, request_id: r, expected_repeated: true}
      - aggregate: {stream: s, subject: b, add: [10], if_version: $of_b}
      - aggregate: {stream: s, subject: a, add: [4], if_version: 0, expected_error: OFFSET_MISMATCH}
      - aggregate: {stream: s, subject: a, add: [4], if_version: $first, expected_total: 7, save_version: second}
      - aggregate: {stream: s, subject: a, as_of: $p, expected_version: $first}
      # Only the current version counts, whichever the snapshot has.
      - aggregate: {stream: s, subject: a, snapshot: $saved, add: [8], if_version: $first, expected_error: OFFSET_MISMATCH}
      - aggregate: {stream: s, subject: a, snapshot: $saved, add: [], if_version: $first, expected_error: OFFSET_MISMATCH}
      - aggregate: {stream: s, subject: a, snapshot: $saved, add: [8], if_version: $second, expected_decided_on: [7], save_version: third}
      - aggregate: {stream: s, save_version: of_stream}
      - aggregate: {stream: s, add: [8], if_version: $of_stream, expected_total: 43}
      - aggregate: {stream: s, subject: a, add: [8], if_version: $third, during_decide: [*add_to_a], expected_error: OFFSET_MISMATCH}

  - name: aggregate_version_changes_with_an_erasure
    doc: Even if the newest event remains. A subject without events has version 0 again.
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - aggregate: {stream: s, subject: a, add: [1, 2], save_version: before}
      - aggregate: {stream: s, subject: b, add: [10], save_version: of_b}
      - erase_offsets: {reference: r1, stream: s, offsets: [0]}
    steps:
      - aggregate: {stream: s, subject: a, skip_removed: true, add: [4], if_version: $before, expected_error: OFFSET_MISMATCH}
      - aggregate: {stream: s, subject: b, expected_version: $of_b}
      - aggregate: {stream: s, subject: a, skip_removed: true, expected_whole: 0, save_version: after}
      - aggregate: {stream: s, subject: a, skip_removed: true, add: [4], if_version: $after, expected_total: 6, save_version: last}
      - erase_subject: {reference: r2, subject: a}
      - aggregate: {stream: s, subject: a, expected_version: 0, expected_whole: 1}
      - aggregate: {stream: s, subject: a, add: [8], if_version: $last, expected_error: OFFSET_MISMATCH}
      - aggregate: {stream: s, subject: a, add: [8], if_version: 0, expected_total: 8}

  - name: aggregates_check_a_version_for_each_part
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - aggregate: {stream: s, subject: a, add: [1], save_version: of_a}
      - aggregate: {stream: s, subject: b, add: [2], save_version: of_b}
    steps:
      - aggregate: {stream: s, subject: b, add: [4], if_version: 0, other_stream: s, other_subject: a, other_if_version: $of_a, expected_error: OFFSET_MISMATCH}
      - aggregate: {stream: s, subject: b, add: [4], if_version: $of_b, other_stream: s, other_subject: a, other_if_version: 0, expected_error: OFFSET_MISMATCH}
      - aggregate: {stream: s, subject: b, add: [4], if_version: $of_b, other_stream: s, other_subject: a, other_if_version: $of_a, expected_total: 6, save_version: next}
      - aggregate: {stream: s, subject: b, expected_version: $next}
      - aggregate: {stream: s, subject: b, add: [8], other_stream: s, other_subject: a, other_if_version: $of_a, during_decide: [*add_to_a], expected_error: OFFSET_MISMATCH}
      - aggregate: {stream: s, subject: b, expected_total: 6}

  - name: aggregate_rejects_the_snapshot_of_one_that_skips
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - aggregate: {stream: s, subject: a, add: [1, 2]}
      - erase_offsets: {reference: r, stream: s, offsets: [1]}
      - aggregate: {stream: s, subject: a, skip_removed: true, add: [4], save_snapshot: subject}
      - aggregate: {stream: s, skip_removed: true, save_snapshot: whole}
    steps:
      - aggregate: {stream: s, subject: a, snapshot: $subject, expected_error: REMOVED}
      - aggregate: {stream: s, snapshot: $whole, expected_error: REMOVED}
      - aggregate: {stream: s, subject: a, skip_removed: true, close: true, add: [8]}
      - aggregate: {stream: s, subject: a, summaries: true, snapshot: $subject, expected_total: 13}
      - aggregate: {stream: s, summaries: true, snapshot: $whole, expected_total: 13}

  - name: aggregate_loads_as_of_a_position
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - aggregate: {stream: s, subject: b, add: [10], save_commit_position: first}
      - aggregate: {stream: s, subject: a, add: [1, 2], save_commit_position: second}
      - aggregate: {stream: s, subject: a, close: true, add: [4], save_commit_position: third}
    steps:
      - aggregate: {stream: s, subject: a, as_of: $first, expected_total: 0}
      - aggregate: {stream: s, subject: a, as_of: $second, summaries: true, expected_total: 3, expected_event_count: 2}
      - aggregate: {stream: s, as_of: $second, expected_total: 13}
      - aggregate: {stream: s, subject: a, as_of: $third, summaries: true, expected_total: 7}
      - aggregate: {stream: s, as_of: 0, expected_total: 0, expected_version: 0}
      - aggregate: {stream: s, as_of: 1000000000, expected_error: OFFSET_OUT_OF_RANGE}
      - erase_offsets: {reference: r1, stream: s, offsets: [1, 2]}
      - aggregate: {stream: s, subject: a, as_of: $second, expected_error: REMOVED}

  - name: aggregate_evolves_before_it_appends
    doc: The events of an attempt that conflicts do not stay in the state, with or without a copy.
    setup: [{create_stream: {name: s, data_class: NonPHI}}]
    steps:
      - aggregate: {stream: s, subject: a, add: [1, 13], expected_error: INVALID_ARGUMENT}
      - aggregate: {stream: s, subject: a, add: [13], other_stream: s, other_subject: b, other_add: [1], expected_error: INVALID_ARGUMENT}
      - stream_info: {stream: s, expected_next_offset: 0}
      - aggregate: {stream: s, subject: a, add: [1], without_copy: true, during_decide: [*add_to_a, *add_to_a], expected_decided_on: [0, 10, 20], expected_total: 21}
      - aggregate: {stream: s, subject: a, add: [2], other_stream: s, other_subject: b, other_add: [5], without_copy: true, during_decide: [*add_to_a], expected_decided_on: [0, 21, 0, 31], expected_total: 33}

  - name: aggregates_commit_together
    setup: [{create_stream: {name: s, data_class: NonPHI}}, {create_stream: {name: t, data_class: NonPHI}}]
    steps:
      - aggregate: {stream: s, subject: b, add: [1], other_stream: s, other_subject: a, other_add: [2, 4], request_id: r, command_metadata: '{"user": "ann"}', expected_total: 1, expected_last_offset: 2, save_snapshot: saved, save_commit_position: first}
      - read_filtered: {stream: s, with_types: [added], expected_subjects: [a, a, b], expected_positions: [$first, $first, $first]}
      - query: {sql: "SELECT metadata ->> 'subjectsequence', metadata ->> 'user' FROM s ORDER BY id", expected_values: [[0, ann], [1, ann], [0, ann]]}
      - aggregate: {stream: s, subject: b, snapshot: $saved, add: [1], other_stream: s, other_subject: a, other_add: [2, 4], request_id: r, expected_repeated: true, expected_commit_position: $first, expected_decided_on: []}
      # An aggregate without new events must not have changed either.
      - aggregate: {stream: t, add: [8], other_stream: s, other_subject: a, request_id: q, during_decide: [*add_to_a], expected_decided_on: [6, 0, 16, 0], expected_total: 8, save_commit_position: second}
      - aggregate: {stream: t, add: [], other_stream: s, other_subject: a, request_id: q, expected_repeated: true, expected_commit_position: $second}
      - aggregate: {stream: s, subject: b, add: [2], other_stream: t, during_decide: [{aggregate: {stream: t, add: [1]}}], expected_decided_on: [8, 1, 9, 1], expected_total: 3}
      - aggregate: {stream: t, add: [1], other_stream: s, other_subject: a, max_attempts: 1, during_decide: [*add_to_a], expected_error: OFFSET_MISMATCH}
      - aggregate: {stream: t, expected_total: 9}
      - aggregate: {stream: s, subject: a, add: [1], other_stream: s, expected_error: INVALID_ARGUMENT}
      - aggregate: {stream: s, subject: a, add: [1], other_stream: s, other_subject: a, expected_error: INVALID_ARGUMENT}

  - name: aggregates_notice_only_their_own_erasures
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - aggregate: {stream: s, subject: b, add: [1], other_stream: s, other_subject: a, other_add: [2]}
      - aggregate: {stream: s, subject: x, add: [10]}
    steps:
      - aggregate: {stream: s, subject: b, add: [4], other_stream: s, other_subject: a, max_attempts: 1, during_decide: [{erase_subject: {reference: r1, subject: x}}], expected_total: 5}
      - aggregate: {stream: s, subject: b, add: [8], other_stream: s, other_subject: a, during_decide: [{erase_subject: {reference: r2, subject: a}}], expected_decided_on: [2, 5, 0, 5], expected_total: 13}
      - aggregate: {stream: s, subject: b, add: [1], other_stream: s, other_subject: a, during_decide: [{erase_offsets: {reference: r3, stream: s, offsets: [1]}}], expected_error: REMOVED}

  - name: aggregate_gives_up_after_its_attempts
    setup: [{create_stream: {name: s, data_class: NonPHI}}]
    steps:
      - aggregate: {stream: s, add: [1], max_attempts: 2, during_decide: [*add_to_a, *add_to_a, *add_to_a], expected_error: OFFSET_MISMATCH}
      - aggregate: {stream: s, expected_total: 20}
      - aggregate: {stream: s, add: [1], max_attempts: 3, during_decide: [*add_to_a, *add_to_a], expected_decided_on: [20, 30, 40], expected_total: 41}

  - name: aggregates_reject_the_request_id_of_another_payer
    doc: A command is a repeat only if the earlier one had the same parts.
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - aggregate: {stream: s, subject: ann, add: [1], other_stream: s, other_subject: shop, other_add: [1], request_id: r, save_commit_position: first}
      - aggregate: {stream: s, subject: shop, save_snapshot: shop}
      - aggregate: {stream: s, subject: bob, add: [5], save_snapshot: bob}
    steps:
      - aggregate: {stream: s, subject: bob, add: [2], other_stream: s, other_subject: shop, other_add: [2], request_id: r, expected_error: EVENT_ID_CONFLICT}
      - aggregate: {stream: s, subject: bob, snapshot: $bob, add: [2], other_stream: s, other_subject: shop, other_snapshot: $shop, other_add: [2], request_id: r, expected_error: EVENT_ID_CONFLICT}
      - aggregate: {stream: s, subject: shop, add: [2], request_id: r, expected_error: EVENT_ID_CONFLICT}
      - aggregate: {stream: s, subject: ann, add: [1], other_stream: s, other_subject: shop, other_add: [1], request_id: r, expected_repeated: true, expected_commit_position: $first}
      - stream_info: {stream: s, expected_next_offset: 3}
      # Commands without a common part may share an id.
      - aggregate: {stream: s, subject: bob, add: [2], other_stream: s, other_subject: cafe, other_add: [2], request_id: r, expected_repeated: false}

  - name: aggregates_confirm_no_guess_about_an_erased_party
    doc: The right payer and fingerprint get the same error as wrong ones.
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - aggregate: {stream: s, subject: ann, add: [1], other_stream: s, other_subject: shop, other_add: [1], request_id: r, fingerprint: pills}
      - erase_subject: {reference: e, subject: ann}
    steps:
      - aggregate: {stream: s, subject: ann, add: [1], other_stream: s, other_subject: shop, other_add: [1], request_id: r, fingerprint: pills, expected_error: EVENT_ID_CONFLICT, expected_error_reason: 0}
      - aggregate: {stream: s, subject: bob, add: [1], other_stream: s, other_subject: shop, other_add: [1], request_id: r, fingerprint: pills, expected_error: EVENT_ID_CONFLICT, expected_error_reason: 0}
      - aggregate: {stream: s, subject: shop, expected_total: 1}

  - name: aggregate_compares_fingerprints
    doc: Events without a fingerprint match any.
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - aggregate: {stream: s, subject: a, add: [1], request_id: r, fingerprint: one, save_commit_position: first, save_snapshot: saved}
      - aggregate: {stream: s, subject: b, add: [1], request_id: r}
      - aggregate: {stream: s, subject: c, add: [1], request_id: r, fingerprint: ""}
    steps:
      - aggregate: {stream: s, subject: a, add: [1], request_id: r, fingerprint: one, expected_repeated: true, expected_commit_position: $first}
      - aggregate: {stream: s, subject: a, add: [2], request_id: r, fingerprint: two, expected_error: EVENT_ID_CONFLICT}
      - aggregate: {stream: s, subject: a, snapshot: $saved, add: [1], request_id: r, fingerprint: one, expected_repeated: true, expected_total: 1}
      - aggregate: {stream: s, subject: a, snapshot: $saved, add: [2], request_id: r, fingerprint: two, expected_error: EVENT_ID_CONFLICT}
      - aggregate: {stream: s, subject: b, add: [2], request_id: r, fingerprint: two, expected_repeated: true}
      - aggregate: {stream: s, subject: c, add: [2], request_id: r, fingerprint: two, expected_error: EVENT_ID_CONFLICT}
      - aggregate: {stream: s, subject: a, add: [2], fingerprint: two, expected_error: INVALID_ARGUMENT}
      - stream_info: {stream: s, expected_next_offset: 3}

  - name: aggregate_starts_from_the_summary_of_a_plain_append
    doc: The events after it are not mistaken for a gap, and one that is erased is.
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - aggregate: {stream: s, subject: a, summaries: true, add: [30, 40]}
      - append: {stream: s, events: ['{"amount":70}'], types: [closed], subjects: [a]}
      - aggregate: {stream: s, subject: other, add: [5]}
      - erase_subject: {reference: r1, subject: other}
    steps:
      - aggregate: {stream: s, subject: a, summaries: true, add: [1], expected_decided_on: [70]}
      - aggregate: {stream: s, subject: a, summaries: true, add: [30], expected_decided_on: [71]}
      - aggregate: {stream: s, subject: a, summaries: true, expected_total: 101}
      - aggregate: {stream: s, subject: a, expected_total: 101}
      - erase_offsets: {reference: r2, stream: s, offsets: [4]}
      - aggregate: {stream: s, subject: a, summaries: true, expected_error: REMOVED}

  - name: aggregate_outlives_an_expiry_with_a_plain_or_upcast_summary
    doc: Without a summary, the state is not decided on.
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - append: {stream: s, events: [{copies: 3, of: '{"amount":70}'}], types: [added, added, added], subjects: [plain, upcast, none]}
      # The later events stay because they share a block with a held one.
      - set_policy: {stream: s, pack_blocks: true}
      - append: {stream: s, events: ['{"amount":0}', '{"amount":70}', '{"total":70}', '{"amount":1}'], types: [added, closed, ended, added], subjects: [held, plain, upcast, none]}
      - place_hold: {name: h, subject: held}
      - set_policy: {stream: s, expire_after_ms: 1}
      - subscribe: {stream: s, from_offset: 7}
      - next: {timeout_ms: 20, expected_count: 0}
      - expire: {expected_expired: 3}
    steps:
      - aggregate: {stream: s, subject: plain, summaries: true, add: [31], expected_decided_on: [70]}
      - aggregate: {stream: s, subject: plain, summaries: true, expected_total: 101, expected_whole: 1}
      - aggregate: {stream: s, subject: plain, expected_error: REMOVED}
      - aggregate: {stream: s, subject: upcast, summaries: true, add: [31], expected_decided_on: [70]}
      - aggregate: {stream: s, subject: upcast, summaries: true, expected_total: 101}
      - aggregate: {stream: s, subject: none, summaries: true, add: [31], expected_error: REMOVED}

  - name: aggregate_starts_from_an_upcast_summary
    doc: The newest summary of either type counts. A load that read the amount 13 would fail.
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - append: {stream: s, events: ['{"amount":1}', '{"amount":13}', '{"total":5}', '{"amount":2}'], types: [closed, added, ended, added], subjects: [a, a, a, a]}
      - append: {stream: s, events: ['{"total":1}', '{"amount":13}', '{"amount":8}'], types: [ended, added, closed], subjects: [b, b, b]}
    steps:
      - aggregate: {stream: s, subject: a, summaries: true, expected_total: 7}
      - aggregate: {stream: s, subject: b, summaries: true, expected_total: 8}

  - name: aggregates_do_not_load_an_append_only_part
    doc: It never conflicts, even with a history that cannot be loaded, and gets no summary.
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - append: {stream: s, events: ['{"amount":13}', '{"amount":5}'], types: [added, added], subjects: [a, a]}
      - erase_offsets: {reference: r1, stream: s, offsets: [1]}
    steps:
      - aggregate: {stream: s, subject: b, add: [1], other_stream: s, other_subject: a, other_append_only: true, other_add: [2], max_attempts: 1, during_decide: [*add_to_a], expected_decided_on: [0], expected_total: 1, save_commit_position: p}
      - read_filtered: {stream: s, from_offset: 3, with_types: [added], expected_subjects: [a, b], expected_positions: [$p, $p]}
      - aggregate: {stream: s, subject: a, append_only: true, summaries: true, close: true, add: [], other_stream: s, other_subject: b, expected_error: INVALID_ARGUMENT}
      - erase_subject: {reference: r2, subject: a}
      - aggregate: {stream: s, subject: a, append_only: true, add: [4], other_stream: s, other_subject: b, other_add: [1], during_decide: [*add_to_b], expected_decided_on: [1, 101]}
      - aggregate: {stream: s, subject: a, expected_total: 4}

  - name: aggregates_count_the_request_ids_of_an_append_only_part_last
    doc: They count only if no part is loaded.
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - aggregate: {stream: s, subject: ann, add: [1], other_stream: s, other_subject: fees, other_append_only: true, other_add: [1], request_id: r}
    steps:
      - aggregate: {stream: s, subject: bob, add: [2], other_stream: s, other_subject: fees, other_append_only: true, other_add: [2], request_id: r, expected_repeated: false}
      - aggregate: {stream: s, subject: ann, add: [1], other_stream: s, other_subject: fees, other_append_only: true, other_add: [1], request_id: r, expected_repeated: true}
      - aggregate: {stream: s, subject: tax, append_only: true, add: [4], other_stream: s, other_subject: fees, other_append_only: true, other_add: [4], request_id: q, expected_repeated: false, save_commit_position: first}
      - aggregate: {stream: s, subject: tax, append_only: true, add: [4], other_stream: s, other_subject: fees, other_append_only: true, other_add: [4], request_id: q, expected_repeated: true, expected_commit_position: $first}
      - aggregate: {stream: s, subject: fees, expected_total: 7}

  - name: aggregates_reject_an_event_for_a_part_that_is_not_in_the_list
    setup: [{create_stream: {name: s, data_class: NonPHI}}]
    steps:
      - aggregate: {stream: s, subject: a, add: [1], other_stream: s, other_subject: b, other_add: [1], stray: true, expected_error: INVALID_ARGUMENT}
      - aggregate: {stream: s, subject: a, add: [], other_stream: s, other_subject: b, stray: true, expected_error: INVALID_ARGUMENT}
      - stream_info: {stream: s, expected_next_offset: 0}

  - name: aggregate_loads_as_of_a_time
    doc: Before the first entry, the state is the initial one.
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - aggregate: {stream: s, subject: a, add: [1, 2], save_last_timestamp_ns: t}
      - subscribe: {stream: s, from_offset: 2}
      - next: {timeout_ms: 20, expected_count: 0}
      - aggregate: {stream: s, subject: a, add: [4], save_snapshot: saved}
    steps:
      - aggregate: {stream: s, subject: a, as_of_time_ns: $t+1000000, expected_total: 3}
      - aggregate: {stream: s, subject: a, as_of_time_ns: $t-1000000, expected_total: 0}
      - aggregate: {stream: s, subject: a, as_of_time_ns: 946684800000000000, expected_total: 0, expected_version: 0}
      - aggregate: {stream: s, as_of_time_ns: 0, expected_total: 0}
      - aggregate: {stream: s, subject: a, as_of: 0, expected_total: 0}

  - name: aggregate_decides_on_a_snapshot_before_it_reads
    doc: The append validates the snapshot, and a stale one uses up no attempt.
    setup:
      - create_stream: {name: s, data_class: PHI}
      - aggregate: {stream: s, subject: a, save_snapshot: empty}
      - aggregate: {stream: s, subject: b, add: [10], save_snapshot: other}
    steps:
      - aggregate: {stream: s, subject: a, snapshot: $empty, false_total: 1000, add: [1], expected_decided_on: [1000], save_snapshot: first}
      - aggregate: {stream: s, subject: a, snapshot: $first, add: [2], request_id: r, expected_decided_on: [1001], save_snapshot: second}
      - aggregate: {stream: s, subject: a, snapshot: $first, add: [4], max_attempts: 1, expected_decided_on: [1001, 1003], expected_total: 1007}
      - aggregate: {stream: s, subject: a, snapshot: $second, add: [8], other_stream: s, other_subject: b, other_snapshot: $other, other_add: [1], expected_decided_on: [10, 1003, 10, 1007], expected_total: 1015}
      - aggregate: {stream: s, subject: a, expected_total: 15}

  - name: aggregate_declines_only_on_a_current_state
    doc: A decision that raises or returns nothing on a stale snapshot runs again.
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - aggregate: {stream: s, subject: a, add: [1], save_snapshot: stale}
      - aggregate: {stream: s, subject: b, add: [1], save_snapshot: other}
      - aggregate: {stream: s, subject: a, add: [10], request_id: r, save_commit_position: first}
    steps:
      - aggregate: {stream: s, subject: a, snapshot: $stale, reject_below: 5, add: [2], expected_decided_on: [1, 11], expected_total: 13}
      - aggregate: {stream: s, subject: a, snapshot: $stale, skip_below: 5, add: [2], expected_decided_on: [1, 13], expected_total: 15}
      - aggregate: {stream: s, subject: a, snapshot: $stale, reject_below: 5, add: [2], other_stream: s, other_subject: b, other_snapshot: $other, expected_decided_on: [1, 1, 1, 15], expected_total: 17, save_snapshot: current}
      - aggregate: {stream: s, subject: a, snapshot: $stale, reject_below: 100, add: [2], expected_error: INVALID_ARGUMENT, expected_error_detail_contains: insufficient}
      - aggregate: {stream: s, subject: a, snapshot: $stale, skip_below: 100, add: [2], expected_decided_on: [1, 17], expected_total: 17}
      - aggregate: {stream: s, subject: a, snapshot: $current, reject_below: 100, add: [2], expected_error: INVALID_ARGUMENT, expected_error_detail_contains: insufficient}
      - aggregate: {stream: s, subject: a, snapshot: $current, skip_below: 100, add: [2], expected_decided_on: [17], expected_total: 17}
      # A repeat succeeds, although the decision would now reject it.
      - aggregate: {stream: s, subject: a, snapshot: $current, reject_below: 100, add: [10], request_id: r, expected_repeated: true, expected_commit_position: $first}
      - erase_subject: {reference: e, subject: a}
      - aggregate: {stream: s, subject: a, snapshot: $current, add: [], expected_decided_on: [17, 0], expected_total: 0}

  - name: aggregate_appends_nothing_on_the_snapshot_of_one_that_skips
    doc: The snapshot has the current version, but not the whole history.
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - aggregate: {stream: s, subject: a, add: [1, 2]}
      - erase_offsets: {reference: r, stream: s, offsets: [0]}
      - aggregate: {stream: s, subject: a, skip_removed: true, add: [4], expected_whole: 0, save_snapshot: saved}
    steps:
      - aggregate: {stream: s, subject: a, snapshot: $saved, add: [8], expected_error: REMOVED}
      - aggregate: {stream: s, subject: a, snapshot: $saved, add: [], expected_error: REMOVED}
      - aggregate: {stream: s, subject: a, snapshot: $saved, skip_removed: true, add: [8], expected_decided_on: [6], expected_total: 14}

  - name: aggregate_commits_once_across_a_failover
    doc: A snapshot stays valid on the next leader, and a rejection rests on its state.
    backends: [cluster]
    setup:
      - create_stream: {name: s, data_class: NonPHI}
      - aggregate: {stream: s, subject: a, add: [1], save_snapshot: stale}
      - aggregate: {stream: s, subject: a, add: [10], request_id: r, save_commit_position: first, save_version: v}
    steps:
      - aggregate: {stream: s, subject: a, reject_below: 100, add: [2], expected_error: INVALID_ARGUMENT}
      - aggregate: {stream: s, subject: a, add: [], expected_decided_on: [11]}
      - cluster: {do: kill_leader}
      - aggregate: {stream: s, subject: a, snapshot: $stale, add: [10], request_id: r, expected_repeated: true, expected_commit_position: $first, expected_version: $v}
      - aggregate: {stream: s, subject: a, snapshot: $stale, reject_below: 5, add: [2], expected_decided_on: [1, 11], expected_total: 13}
      - cluster: {do: restart}
