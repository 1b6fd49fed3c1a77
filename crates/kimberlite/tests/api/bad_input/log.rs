//! kimberlite-log: opening, committing and reading.

use std::sync::Arc;

use kimberlite_log::{
    AttributeFilter, BlockLocation, Candidates, CommittedEntries, EntryDraft, EntryKind,
    EntryLocation, FolderKind, FsDisk, LogEnd, LogEntry, LogOptions, LogReader, LogRepair,
    LogSpace, LogWriter, MemberLog, MemoryDisk, ReadOnlyLog, RestoredLog, SequencerPosition, Vote,
    check_folder, decode_block_locations, decode_timestamps, open,
};
use kimberlite_wire::{Error, ErrorCode};

use super::table::Table;

/// Every function of kimberlite-log rejects bad input.
#[test] // slow
fn log() {
    let mut table = Table::new("kimberlite-log");
    let simulated = "of a simulated disk, which tests alone use";
    let options = LogOptions::default();
    table.refused("FsDisk::new", "a file", ErrorCode::Storage, &["Cargo.toml"], || {
        let file = concat!(env!("CARGO_MANIFEST_DIR"), "/Cargo.toml");
        open(Arc::new(FsDisk::new(file)), options, &mut |_, _| Ok(())).map(drop)
    });
    table.refused("check_folder", "other files", ErrorCode::Storage, &["Cargo.toml"], || {
        check_folder(&FsDisk::new(env!("CARGO_MANIFEST_DIR")), &options)
    });
    table.holds("Lineage::read", "no log", || {
        kimberlite_log::Lineage::read(&MemoryDisk::new()) == Ok(None)
    });
    table.refused("ReadOnlyLog::open", "no log", ErrorCode::Storage, &["no database"], || {
        ReadOnlyLog::open(Arc::new(MemoryDisk::new()))
    });
    table.refused("salvage", "no log", ErrorCode::Storage, &["no database"], || {
        kimberlite_log::salvage(Arc::new(MemoryDisk::new()), Default::default())
    });
    table.refused("repair_from_parity", "no log", ErrorCode::Storage, &["no database"], || {
        kimberlite_log::repair_from_parity(Arc::new(MemoryDisk::new()), false)
    });
    for segment_bytes in [0, 4095] {
        let words = [&format!("segment_bytes is {segment_bytes}")[..], "4096"];
        table.refused("open", "other segments", ErrorCode::InvalidArgument, &words, || {
            let options = LogOptions { segment_bytes, ..options };
            open(Arc::new(MemoryDisk::new()), options, &mut |_, _| Ok(())).map(drop)
        });
    }
    table.holds("EntryKind::from_number", "unknown numbers", || {
        EntryKind::from_number(0).is_none() && EntryKind::from_number(255).is_none()
    });
    let (mut writer, reader) = opened().expect("opens");
    commits(&mut table, &mut writer);
    reads(&mut table, &reader);
    for position in [0, u64::MAX] {
        let code = ErrorCode::InvalidArgument;
        table.refused("LogWriter::roll", "no entry", code, &["from 1"], || writer.roll(position));
    }
    table.holds("packed_bytes::unpack", "malformed bytes", || {
        [&[][..], &[0xff; 64]]
            .iter()
            .all(|bytes| kimberlite_log::packed_bytes::unpack(bytes, 64).is_none())
    });
    lists(&mut table);
    encryption(&mut table);
    paths(&mut table);
    copies(&mut table, &reader);
    index(&mut table, &reader);
    let mut adopted = MemberLog::adopt(writer).expect("adopted");
    let long = kimberlite_log::LogIntegrity { unaudited: vec![0; 4067], ..Default::default() };
    table.refused(
        "MemberLog::save_integrity",
        "too long",
        ErrorCode::LimitExceeded,
        &["4066"],
        || adopted.save_integrity(long),
    );
    table.refused("MemberLog::truncate_at_damage", "no log", ErrorCode::Storage, &["vote"], || {
        MemberLog::truncate_at_damage(Arc::new(MemoryDisk::new()))
    });
    table.refused("MemberLog::reset", "no log", ErrorCode::Storage, &["vote"], || {
        MemberLog::reset(Arc::new(MemoryDisk::new()), &LogOptions::DEFAULT)
    });
    member(&mut table, adopted, &reader);
    table.holds("SequencerPosition::admit", "the last numbers", || {
        let last = u64::MAX;
        let mut sequence = SequencerPosition { epoch: last, ordinal: last };
        !sequence.admit(EntryKind::Time, last, last, 0)
            && !sequence.admit(EntryKind::Time, last, last, last)
    });
    table.finish(&[
        ("BlockScan::read", "takes every buffer and index, and returns 0 if it finds nothing"),
        ("BlockScan::step", "as BlockScan::read"),
        ("LogIndex::scan_segments", "takes every index; the scan validates what it reads"),
        ("LogReader::scan_blocks", "takes every location; the scan validates what it reads"),
        ("CompactionStep::pause", "takes every duration"),
        ("Compactor::compress", "takes every time and function"),
        ("Compactor::compress_in_background", "takes every duration and function"),
        ("Compactor::set_compression_enabled", "takes both values"),
        ("JobDriver::next", "takes every time"),
        ("JobStep::again_after", "takes every duration"),
        ("JobStep::with_obstacle", "takes every error"),
        ("JobTurn::fail", "takes every error"),
        ("JobTurn::finish", "takes every time"),
        ("JobTurn::is", "takes every kind"),
        ("Scheduler::add", "takes every kind and function"),
        ("Scheduler::driver", "takes all durations"),
        ("Scrubber::schedule", "takes every duration"),
        ("Compactor::is_packing_behind", "takes every number"),
        ("Compactor::new", "takes every log; the fuzz target `compaction` alters its files"),
        ("Compactor::precede_conversion", "takes every disk and function"),
        ("Compactor::request", "takes every number"),
        ("Compactor::run", "takes every function"),
        ("Compactor::run_in_background", "takes every function"),
        ("Compactor::set_rate", "takes every number"),
        ("LogReader::set_max_open_files", "takes every number"),
        ("DamagedRange::with_removals", "takes every compactor"),
        ("Redactor::redact", "takes every entry, and parses those that it changes"),
        ("LogEntry::is_copy_of", "compares every entry"),
        ("EncryptedDisk::of", "takes every disk"),
        ("EncryptedDisk::set_rate", "takes every number"),
        ("EncryptedTemporaryFile::new", "takes every open file"),
        ("FaultyDisk::content", simulated),
        ("FaultyDisk::fail_at", simulated),
        ("FaultyDisk::fail_reads", simulated),
        ("FaultyDisk::flip", simulated),
        ("FaultyDisk::limit_opens", simulated),
        ("FaultyDisk::misdirect_reads", simulated),
        ("FaultyDisk::new", simulated),
        ("FaultyDisk::power_cycle", simulated),
        ("FaultyDisk::set_capacity", simulated),
        ("FaultyDisk::set_content", simulated),
        ("LogWriter::close_with_checkpoint", "takes every machine"),
        ("LogEntry::encode", "writes to every buffer"),
        ("MemberLog::adopt", "takes every writer"),
        ("MemberLog::close", "takes every machine"),
        ("MemberLog::open", "needs a database; the log's test `member` gives it wrong folders"),
        ("BlockPage::holds", "compares every number"),
        ("encode_block_locations", "writes every place"),
        ("encode_timestamps", "writes every time"),
        ("BlockLocation::describes", "only compares numbers"),
        ("LogWriter::announce_removal", "takes every number"),
        ("MemberLog::announce_removal", "takes every number"),
        ("LogWatch::poll", "takes only a visitor"),
        ("open_read_only", "refuses what ReadOnlyLog::open, its caller, does"),
        ("packed_bytes::pack", "takes all bytes"),
        ("os::long_path", "takes every path"),
        ("os::sync_all", "takes every open file"),
        ("os::sync_data", "takes every open file"),
        ("DamagedRange::repair", "needs damage; the log's test `scrub` gives it wrong copies"),
        ("LogReader::note_damage", "records every block"),
        ("ScrubStep::pause", "takes every duration"),
        ("Scrubber::set_rate", "takes every number"),
        ("has_database_files", "accepts every path"),
        ("segment_file", "takes every number"),
        ("SegmentDamage::as_early_end", "takes every number"),
        ("open_database", "refuses what open does; Engine::open, its caller, has rows too"),
    ]);
}

fn opened() -> Result<(LogWriter, LogReader), Error> {
    open(Arc::new(MemoryDisk::new()), LogOptions::default(), &mut |_, _| Ok(()))
}

fn draft() -> EntryDraft {
    EntryDraft {
        kind: EntryKind::Command,
        epoch: 1,
        ordinal: 1,
        timestamp_ns: 10,
        rows: Vec::new(),
        command: vec![1],
        blocks: Vec::new(),
        block_count: 0,
    }
}

/// The writer rejects what no reader would accept.
fn commits(t: &mut Table, writer: &mut LogWriter) {
    writer.commit(&[draft()]).expect("committed");
    let rows: [(&str, &[&str], EntryDraft); 5] = [
        (
            "a time before the last",
            &["timestamp_ns", "9", "10"],
            EntryDraft { timestamp_ns: 9, ..draft() },
        ),
        (
            "invalid blocks",
            &["draft 0", "a block"],
            EntryDraft {
                kind: EntryKind::Append,
                command: vec![],
                blocks: vec![0; 9],
                block_count: 1,
                ..draft()
            },
        ),
        (
            "another count of blocks",
            &["draft 0", "a block"],
            EntryDraft { kind: EntryKind::Append, command: vec![], block_count: 3, ..draft() },
        ),
        ("rows beside a body", &["rows"], EntryDraft { rows: vec![Default::default()], ..draft() }),
        (
            "a body that has no place",
            &["command"],
            EntryDraft { kind: EntryKind::Append, ..draft() },
        ),
    ];
    for (input, words, draft) in rows {
        for name in ["LogWriter::commit", "LogWriter::commit_reserved"] {
            let entries = [draft.clone()];
            t.refused(name, input, ErrorCode::Internal, words, || match name {
                "LogWriter::commit" => writer.commit(&entries),
                _ => writer.commit_reserved(&entries),
            });
        }
    }
    t.holds("LogWriter::commit", "nothing", || writer.commit(&[]).is_ok_and(|p| p.is_empty()));
}

fn reads(t: &mut Table, reader: &LogReader) {
    t.holds("LogReader::prefetch", "a range that does not exist", || {
        reader.prefetch(99, 0, 8);
        reader.prefetch(1, u32::MAX, u32::MAX);
        reader.read_at(1, 0, &mut [0; 8]).is_ok()
    });
    for (input, code, words, segment, position) in [
        ("another segment", ErrorCode::Storage, "segment 99", 99, 0),
        ("a position beyond the end", ErrorCode::Corruption, "segment 1", 1, 1 << 40),
        ("the last position", ErrorCode::Corruption, "segment 1", 1, u64::MAX),
    ] {
        t.refused("LogReader::read_at", input, code, &[words], || {
            reader.read_at(segment, position, &mut [0; 8])
        });
    }
    for (input, code, words, start, body_len) in [
        ("too small a buffer", ErrorCode::InvalidArgument, "the buffer has 999", 0, u32::MAX),
        ("a block beyond the end", ErrorCode::Corruption, "segment 1", u32::MAX, 8),
    ] {
        let (first_offset, timestamp_ns, index, segment, count) = (0, 0, 1, 1, 1);
        let block =
            BlockLocation { first_offset, timestamp_ns, index, segment, start, body_len, count };
        t.refused("LogReader::read_blocks", input, code, &[words], || {
            reader.read_blocks(&[block; 2], &mut [0; 999])
        });
    }
}

/// A member's log, which has one committed entry, takes only what continues it.
fn member(t: &mut Table, mut log: MemberLog, reader: &LogReader) {
    let (invalid, options) = (ErrorCode::InvalidArgument, LogOptions::default());
    let other = FsDisk::new(env!("CARGO_MANIFEST_DIR"));
    t.refused("FolderKind::of", "other files", ErrorCode::Storage, &["Cargo.toml"], || {
        FolderKind::of(&other, &options)
    });
    t.refused("MemberLog::join", "other files", ErrorCode::Storage, &["Cargo.toml"], || {
        MemberLog::join(&other, &options, [1; 16], [2; 16])
    });
    t.refused("MemberLog::read_member_id", "other files", ErrorCode::Storage, &["vote"], || {
        MemberLog::read_member_id(&other)
    });
    let (last, blank) = (u64::MAX, Arc::new(EntryDraft::of_kind(EntryKind::Blank)));
    t.holds("EntryDraft::of_kind", "any kind", || blank.command.is_empty());
    let far =
        LogEnd::of(EntryLocation { index: last, segment: last, position: last, entry_len: 9 });
    t.holds("LogSpace::after", "too many bytes", || LogSpace::RESERVE_ONLY.after(last).bytes == 0);
    t.holds("LogSpace::holds", "too many bytes", || !LogSpace::RESERVE_ONLY.holds(last, false));
    t.holds("LogEnd::of", "the last numbers", || far != LogEnd::START);
    t.holds("LogEnd::segment_for", "the last numbers", || far.segment_for(&blank, 0) == last);
    t.holds("LogEnd::after", "the last numbers", || {
        far.after(&LogEntry { term: 1, index: 1, segment: last, draft: blank.clone() }) == far
    });
    for (index, segment, words) in [
        (1, 1, "entry 2 is expected"),
        (u64::MAX, 1, "entry 2 is expected"),
        (2, 0, "from 1 to 65"),
        (2, u64::MAX, "from 1 to 65"),
    ] {
        t.refused("MemberLog::append", "a misplaced entry", invalid, &[words], || {
            log.append(&[LogEntry { term: 1, index, segment, draft: Arc::new(draft()) }])
        });
    }
    t.refused("MemberLog::cut_after", "a committed entry", invalid, &["up to 1"], || {
        log.cut_after(0)
    });
    t.refused("MemberLog::commit_upto", "a missing entry", invalid, &["is 1"], || {
        log.commit_upto(2)
    });
    for (first, second, is_elected) in [(7, 8, false), (8, 9, true)] {
        log.save_vote(Vote { term: 5, candidate: first, is_elected }).expect("saved");
        t.refused("MemberLog::save_vote", "a second candidate", invalid, &["term 5"], || {
            log.save_vote(Vote { term: 5, candidate: second, is_elected })
        });
    }
    t.refused("MemberLog::save_vote", "an earlier term", invalid, &["term is 0", "5"], || {
        log.save_vote(Vote::default())
    });
    t.refused("LogReader::entries", "entry 0", invalid, &["from 1"], || reader.entries(0..1));
    t.refused("LogReader::entries", "too many", invalid, &["entry 2"], || {
        reader.entries(1..u64::MAX)?.collect::<Result<Vec<_>, _>>()
    });
    t.holds("Scrubber::check", "unknown segments", || {
        let scrubber = kimberlite_log::Scrubber::from(reader);
        [0, u64::MAX].iter().all(|segment| scrubber.check(*segment).is_ok_and(|r| r.is_empty()))
    });
    t.refused("LogEntry::decode", "too few bytes", ErrorCode::Corruption, &["truncated"], || {
        LogEntry::decode(1, b"KMBE")
    });
}

/// Restores and repairs take only what fits their folder. The reader's log has one entry.
fn copies(t: &mut Table, reader: &LogReader) {
    let (invalid, storage) = (ErrorCode::InvalidArgument, ErrorCode::Storage);
    let entries = CommittedEntries::from(reader.clone());
    t.refused("CommittedEntries::read", "entry 0", invalid, &["from 1"], || entries.read(0..1, 1));
    t.holds("CommittedEntries::read", "too many", || {
        entries.read(1..u64::MAX, u64::MAX).is_ok_and(|entries| entries.len() == 1)
    });
    for (index, segment, words) in [
        (2, 1, "entry 1 is expected"),
        (1, 0, "segment 0"),
        (1, u64::MAX, "cannot follow segment 1"),
    ] {
        t.refused(
            "RestoredLog::append",
            "a misplaced entry",
            ErrorCode::Corruption,
            &[words],
            || {
                let entry = LogEntry { term: 1, index, segment, draft: Arc::new(draft()) };
                RestoredLog::create(Arc::new(MemoryDisk::new()), None)?.append(&[entry])
            },
        );
    }
    let disk = Arc::new(MemoryDisk::new());
    t.refused("LogRepair::open", "no log", storage, &["no database"], || {
        LogRepair::open(disk.clone())
    });
    RestoredLog::create(disk.clone(), None).and_then(RestoredLog::finish).expect("an empty log");
    t.refused("RestoredLog::resume", "no log", storage, &["resume the restore"], || {
        RestoredLog::resume(Arc::new(MemoryDisk::new()), None, &mut |_| Ok(()))
    });
    t.refused("RestoredLog::create", "a log", storage, &["has a database"], || {
        RestoredLog::create(disk.clone(), None)
    });
    t.refused("RestoredLog::set_ancestors", "its own id", invalid, &["another log"], || {
        let mut log = RestoredLog::create(Arc::new(MemoryDisk::new()), None)?;
        log.set_ancestors(&[kimberlite_log::Ancestor { log_id: log.log_id(), position: 1 }])
    });
    t.refused("visit_intact_entries", "no log", storage, &["no database"], || {
        kimberlite_log::visit_intact_entries(Arc::new(MemoryDisk::new()), &mut drop)
    });
    t.refused("salvage_with_new_id", "no log", storage, &["no database"], || {
        kimberlite_log::salvage_with_new_id(Arc::new(MemoryDisk::new()), Default::default())
    });
    t.refused("LogRepair::rewrite", "a whole log", invalid, &["not damaged"], || {
        LogRepair::open(disk.clone())?.rewrite(&[])
    });
}

/// Invalid lists are not decoded.
fn lists(t: &mut Table) {
    for bytes in [&[0xff; 3][..], &[0x80], &[0xff; 11]] {
        t.holds("decode_block_locations", "an invalid list", || {
            decode_block_locations(1, bytes).is_none()
        });
        t.holds("decode_timestamps", "an invalid list", || decode_timestamps(bytes).is_none());
    }
}

/// Unknown streams, offsets and times.
fn index(t: &mut Table, reader: &LogReader) {
    let index = reader.index();
    for n in [0, 7, u64::MAX] {
        t.holds("LogIndex::page_of", "another stream", || {
            index.page_of(n, n, None).is_ok_and(|page| page.is_none())
        });
        t.holds("LogIndex::last_at", "another stream", || {
            index.last_at(n, n).is_ok_and(|place| place.is_none())
        });
        t.holds("LogIndex::last_before", "another stream", || {
            index.last_before(n, n).is_ok_and(|place| place.is_none())
        });
        t.holds("LogIndex::data_bytes_before", "another stream", || {
            index.data_bytes_before(n, n).is_ok_and(|bytes| bytes == 0)
        });
        t.holds("LogIndex::position_at", "any time", || index.position_at(n).is_ok());
    }
    attribute_search(t, reader);
}

/// Values that no event can have, and blocks that the log does not have.
fn attribute_search(t: &mut Table, reader: &LogReader) {
    let (index, filter) = (reader.index(), AttributeFilter::new(&[""], &[[0xff; 1000]]));
    t.holds("AttributeFilter::new", "impossible values", || !filter.allows_all());
    t.holds("AttributeFilter::for_words", "no words, and very many", || {
        ["", "-", &"a ".repeat(999)].map(|text| AttributeFilter::for_words(text).len()) == [1, 1, 8]
    });
    t.holds("unquoted_layers", "unfinished and endless escapes", || {
        kimberlite_log::unquoted_layers(&("\\".repeat(99) + "u12é\\")).count() == 4
    });
    t.holds("AttributeFilter::has_type", "no type", || !AttributeFilter::default().has_type(&[]));
    t.holds("AttributeFilter::with_times", "a reversed range", || {
        let times = std::ops::RangeInclusive::new(i64::MAX, i64::MIN);
        !AttributeFilter::default().with_times(times).allows_all()
    });
    t.holds("AttributeFilter::hash_subject", "impossible values", || {
        AttributeFilter::hash_subject(&[]) != AttributeFilter::hash_subject(&[0xff; 1000])
    });
    t.holds("AttributeFilter::for_event_ids", "an impossible id", || {
        !AttributeFilter::for_event_ids(&[&[0xff; 1000][..]]).allows_all()
    });
    t.holds("LogIndex::streams_with", "a position beyond the end", || {
        index.streams_with(&filter, u64::MAX, &|| true).is_none()
    });
    t.holds("LogIndex::candidate_streams", "unsorted ids, and a position beyond the end", || {
        index.candidate_streams(&[2, 1], &filter, 0, &|| true).is_none()
            && index.candidate_streams(&[u64::MAX], &filter, u64::MAX, &|| true).is_none()
    });
    for n in [0, 1, u32::MAX] {
        let (first_offset, timestamp_ns) = (u64::MAX, 0);
        let (segment, start, body_len, count) = (n, n, n, n);
        let block =
            BlockLocation { first_offset, timestamp_ns, index: 0, segment, start, body_len, count };
        t.holds("LogIndex::candidates", "another stream", || {
            index.candidates(7, &filter, 1..u64::from(n), true).is_ok_and(|found| found.is_none())
        });
        t.holds("LogIndex::recent_candidates", "invented blocks", || {
            let (filter, offsets, numbers, locate) = (&filter, 0..5, 0..n, &|_| Some(block));
            let search = kimberlite_log::RecentSearch {
                stream_id: 7,
                filter,
                offsets,
                backwards: false,
                numbers,
                locate,
                copy_cached: &|_, _| true,
            };
            index.recent_candidates(&search).is_none_or(|found| found.blocks.is_empty())
        });
        for name in [
            "BoundedCache::new",
            "BoundedCache::insert",
            "BoundedCache::get",
            "BoundedCache::retain",
        ] {
            t.holds(name, "an oversized value", || {
                let mut cache = kimberlite_log::BoundedCache::new(n as usize);
                cache.insert(n, (), usize::MAX);
                cache.retain(|_| true);
                cache.get(&n).is_none()
            });
        }
        t.holds("Candidates::new", "blocks outside the offsets", || {
            let found = Candidates::new(vec![block], 0..u64::MAX, &(0..5), false);
            found.blocks.is_empty() && found.rest.is_empty()
        });
    }
}

fn encryption(t: &mut Table) {
    use kimberlite_log::{
        EncryptedDisk, EncryptedTemporaryFile, KeyRing, KeyStatus, open_directory,
    };
    let [right, wrong] = [1, 2].map(|key| KeyRing::parse(&format!("{key:064}")).unwrap());
    let directory = tempfile::tempdir().unwrap();
    let disk = open_directory(directory.path(), Some(&right)).unwrap();
    open(disk.clone(), LogOptions::DEFAULT, &mut |_, _| Ok(())).unwrap();
    let (code, words) = (ErrorCode::KeyUnavailable, [&right.current().to_string()[..]]);
    t.refused("open_directory", "no key", code, &words, || open_directory(directory.path(), None));
    t.refused("EncryptedDisk::new", "a wrong key", code, &words, || {
        EncryptedDisk::new(Arc::new(FsDisk::new(directory.path())), wrong.clone())
    });
    let disk = EncryptedDisk::of(&*disk).unwrap();
    t.refused("EncryptedDisk::check_keys", "a wrong key", code, &words, || disk.check_keys(&wrong));
    t.refused("EncryptedDisk::set_keys", "a wrong key", code, &words, || disk.set_keys(wrong));
    t.refused("KeyStatus::read", "no log", ErrorCode::Storage, &["no database"], || {
        KeyStatus::read(&MemoryDisk::new())
    });
    let mut file = EncryptedTemporaryFile::new(tempfile::tempfile().unwrap()).unwrap();
    let (far, input) = (u64::MAX - 1, "the largest position");
    t.holds("EncryptedTemporaryFile::write_at", input, || file.write_at(far, &[1; 9]).is_err());
    t.holds("EncryptedTemporaryFile::set_len", input, || file.set_len(far).is_err());
    t.holds("EncryptedTemporaryFile::read_at", input, || {
        file.read_at(far, &mut [0; 9]).unwrap_or(0) == 0
    });
}

fn paths(table: &mut Table) {
    use kimberlite_log::os;
    let missing = concat!(env!("CARGO_MANIFEST_DIR"), "/missing/name");
    for (input, path) in [("a missing folder", missing), ("a NUL", "a\0b"), ("no path", "")] {
        let path = std::path::Path::new(path);
        table.holds("os::check_writable", input, || os::check_writable(path).is_err());
        table.holds("os::create_private_file", input, || os::create_private_file(path).is_err());
        table.holds("os::disk_space", input, || os::disk_space(path).is_err());
        table.holds("os::rename", input, || os::rename(path, path).is_err());
        table.holds("os::rename_new", input, || os::rename_new(path, path).is_err());
        table.holds("os::sync_folder", input, || os::sync_folder(path).is_err());
    }
}
