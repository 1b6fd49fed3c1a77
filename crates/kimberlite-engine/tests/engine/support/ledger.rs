//! Calls the ledger operations and verifies their results, as a client does.

use kimberlite_engine::Engine;
use kimberlite_proof::{
    ChainLink, Checkpoint, EventProof, LedgerEntry, ProvenEvent, Signer, origin, verify_checkpoint,
    verify_proof,
};
use kimberlite_wire::block::{BLOCK_HEADER_BYTES, BlockHeader};
use kimberlite_wire::*;

use super::{Client, block_on, drain, parse};

const KEY_NAME: &str = "clinic.example";

/// One key for each seed.
pub fn signing_keys(seeds: &[u8]) -> Vec<Signer> {
    let files = seeds.iter().map(|seed| Signer::key_file(KEY_NAME, &[*seed; 32]).unwrap());
    Signer::parse_list(&files.collect::<String>()).unwrap()
}

pub fn public_key(seed: u8) -> String {
    signing_keys(&[seed])[0].public_key().to_string()
}

/// Gives an engine the key with seed 1.
pub fn signing(engine: Engine) -> Engine {
    engine.set_signing_keys(signing_keys(&[1]));
    engine
}

impl Client {
    pub fn origin(&self) -> String {
        origin(KEY_NAME, &self.engine.log_id(), self.caller.tenant_id())
    }

    pub fn sign_with(&self, since_size: u64, tree_size: u64) -> Result<SignLedgerResponse, Error> {
        match self.call(Request::SignLedger(SignLedgerRequest { since_size, tree_size }))?.body {
            Response::SignLedger(signed) => Ok(signed),
            other => panic!("another response: {other:?}"),
        }
    }

    /// A new checkpoint, with its signature and origin verified.
    pub fn sign(&self) -> Result<Checkpoint, Error> {
        let signed = self.sign_with(0, 0)?.checkpoint;
        verify_checkpoint(&signed, &public_key(1), &self.origin()).unwrap();
        Checkpoint::parse_unverified(&signed)
    }

    /// The text of a proof, which may disclose other subjects.
    pub fn proof(&self, stream_id: u64, offset: u64, tree_size: u64) -> Result<String, Error> {
        let request = Request::Prove(ProveRequest { stream_id, offset, tree_size });
        let request = Tagged::from(request).with(tag::ALLOW_OTHER_SUBJECTS, true);
        let done = self.engine.execute(&self.caller, request, Default::default(), None, false);
        let response = block_on(done)?;
        let Response::Prove(parts) = response.body else { panic!("another response") };
        let block = drain(response.payload.unwrap(), 1 << 18)?;
        let link = |header: &[u8]| ChainLink::from(&BlockHeader::decode(header).unwrap());
        let proof = EventProof {
            record: &parts.record,
            stream_name: &parts.stream_name,
            data_class: DataClass::from_number(parts.data_class).unwrap(),
            offset,
            previous: parts.previous,
            block: &block,
            links: parts.headers.chunks(BLOCK_HEADER_BYTES).map(link).collect(),
        };
        Ok(proof.to_text(parts.record_index, &parts.inclusion, &parts.checkpoint))
    }

    /// Panics if the engine returns an invalid proof.
    pub fn proven(&self, stream_id: u64, offset: u64) -> Result<ProvenEvent, Error> {
        let proof = self.proof(stream_id, offset, 0)?;
        let event = verify_proof(&proof, &public_key(1), &self.origin()).unwrap();
        assert_eq!((event.stream_id, event.offset), (stream_id, offset));
        Ok(event)
    }

    /// All records of `_ledger` or `_audit`, read in small pages.
    pub fn raw_records(&self, audit: bool) -> Result<Vec<Vec<u8>>, Error> {
        let mut records = Vec::new();
        loop {
            let from_offset = records.len() as u64;
            let request = ReadLedgerRequest { from_offset, max_bytes: 20_000, audit };
            let response = self.call(Request::ReadLedger(request))?;
            let Response::ReadLedger(body) = response.body else { panic!("another response") };
            if body.next_offset == from_offset {
                return Ok(records);
            }
            let blocks = drain(response.payload.unwrap(), 1 << 18)?;
            records.extend(parse(&blocks).into_iter().map(|event| event.data));
        }
    }

    pub fn ledger(&self) -> Vec<LedgerEntry> {
        let records = self.raw_records(false).unwrap();
        records.iter().map(|record| LedgerEntry::decode(record).unwrap()).collect()
    }

    pub fn id_of(&self, name: &str) -> Result<u64, Error> {
        let request = StreamInfoRequest { stream_id: 0, name: name.to_string() };
        match self.call(Request::StreamInfo(request))?.body {
            Response::StreamInfo(info) => Ok(info.stream.stream_id),
            other => panic!("another response: {other:?}"),
        }
    }
}
