//! A restore is recorded in the ledgers.

use kimberlite_backup::RestorePoint::{Latest, Position};
use kimberlite_proof::{LedgerRecord, Signer};
use kimberlite_wire::Request;
use kimberlite_wire::block::BlockView;

use crate::common::*;

/// The record names the original database, and is written only if the ledger existed at the target.
#[test]
fn a_restore_appends_its_record() {
    let place = Place::new();
    let database = Database::open(&place.path("db"));
    let unsigned = database.append(3, 10).0.position();
    let key = Signer::key_file("clinic.example", &[1; 32]).unwrap();
    database.0.set_signing_keys(Signer::parse_list(&key).unwrap());
    database.call(Request::SignLedger(Default::default()), &[]);
    place.back_up("db").unwrap();
    assert_eq!(place.restored(Position(unsigned)).unwrap().len() as u64, unsigned);

    let position = place.restore("new", Latest).unwrap().position;
    let added = entries(&place.path("new")).split_off(position as usize);
    let blocks = added.iter().filter_map(|entry| BlockView::parse(&entry.draft.blocks).unwrap());
    let events =
        blocks.flat_map(|(block, _)| block.events().map(<[u8]>::to_vec).collect::<Vec<_>>());
    let records: Vec<_> = events.flat_map(|event| LedgerRecord::decode(&event)).collect();
    let [LedgerRecord::Restore(record)] = &records[..] else { panic!("{records:?}") };
    assert_eq!(record.previous_log_id, database.0.log_id());
}
