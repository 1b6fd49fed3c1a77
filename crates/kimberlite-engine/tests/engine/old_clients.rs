//! A client of the protocol's first version would take a block with attributes for damage.

use std::sync::Arc;

use kimberlite_engine::EngineOptions;
use kimberlite_wire::*;

use crate::support::*;

/// It gets the events before the first with attributes, and then VERSION_MISMATCH with the cure,
/// whether a block fits a chunk or not. Later blocks without attributes are its again.
#[test]
fn an_old_client_is_told_to_upgrade() {
    for bytes in [1, 1 << 20] {
        let engine = memory();
        let new = writer(&engine);
        let old = Client { caller: Arc::new(new.caller.speaking(1)), ..new.clone() };
        let stream_id = old.stream("s");
        old.append(stream_id, &[b"a", b"b"]).unwrap();
        let typed = EventBatch::from_events([NewEvent::new(vec![0; bytes]).event_type("t")]);
        new.append_with(stream_id, ANY, &typed.unwrap(), NO_KEY).unwrap();
        old.append(stream_id, &[b"d"]).unwrap();

        let read = |from_offset| {
            let request =
                ReadRequest { stream_id, from_offset, max_events: 9, ..Default::default() };
            old.read(request).map(|(_, events)| events.len())
        };
        assert_eq!((read(0), read(3)), (Ok(2), Ok(1)));
        let followed = drain(old.subscribe(stream_id, 0).unwrap(), 1 << 18);
        for error in [read(2).unwrap_err(), followed.unwrap_err()] {
            assert_eq!(error.code, ErrorCode::VersionMismatch);
            assert!(
                error.detail.contains("offset 2") && error.detail.contains("upgrade"),
                "{error}"
            );
        }
        assert!(engine.damage().places().is_empty());
        assert_eq!(old.query("SELECT count(data) FROM s").unwrap(), [[Value::Int64(4)]]);
        assert_eq!(new.data(stream_id).len(), 4);
    }
}

/// It gets blocks without the number of their writer, which it would take for damage.
#[test]
fn plain_blocks_leave_as_they_were_released() {
    let engine = memory();
    let writer = writer(&engine);
    let stream_id = writer.stream("s");
    writer.append(stream_id, &[b"a"]).unwrap();
    for chunk_bytes in [1, 61, 1 << 18] {
        let request = ReadRequest { stream_id, max_events: 1, ..Default::default() };
        let payload = writer.call(Request::Read(request)).unwrap().payload.unwrap();
        let block = drain(payload, chunk_bytes).unwrap();
        assert_eq!((block.len(), &block[56..64], parse(&block).len()), (136, &[0; 8][..], 1));
    }
    let written_by = writer.query("SELECT written_by FROM s").unwrap();
    assert_eq!(written_by, [[Value::String("writer".into())]]);
}

/// A release that embeds the database refuses the checkpoint of a log with writers or attributes,
/// and then the log. Until the first event of this version it can use the checkpoints.
#[test]
fn checkpoints_tell_of_later_blocks_for_good() {
    for event in [NewEvent::new("a"), NewEvent::new("b").event_type("t")] {
        let (folder, mut streams) = (tempfile::tempdir().unwrap(), 0..);
        let mut checkpoint_after = |appends: bool| {
            let engine = open(EngineOptions {
                segment_bytes: 1 << 20,
                ..EngineOptions::folder(folder.path())
            });
            let (writer, batch) = (writer(&engine), EventBatch::from_events([&event]).unwrap());
            let stream_id = writer.stream(&format!("s{:?}", streams.next()));
            if appends {
                writer.append_with(stream_id, ANY, &batch, NO_KEY).unwrap();
            }
            engine.close();
            std::fs::read(folder.path().join(format!("state-{:020}", engine.position()))).ok()
        };
        for (appends, version) in [(false, 1), (true, 2), (false, 2)] {
            // A close on a stalled machine goes without a checkpoint.
            let bytes = (0..20).find_map(|_| checkpoint_after(appends)).expect("a checkpoint");
            let body = u32::from_le_bytes(bytes[12..16].try_into().unwrap()) as usize;
            assert_eq!(bytes[body..body + 2], [version, 0]);
        }
    }
}
