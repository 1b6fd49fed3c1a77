//! What applications and operators do. Every call can be repeated after a crash.

use kimberlite_wire::*;

use super::World;
use super::checks::check_receipt;
use super::model::{Access, Event};
use super::node::call;
use crate::common::keys;

impl World {
    pub(super) fn subject(&mut self) -> String {
        format!("patient/{}", self.random.u8(..5))
    }

    pub(super) fn append(&mut self) {
        let timestamp_ns = self.append_batch();
        let lead_ns = timestamp_ns.checked_sub(self.model.now_ns).expect("the log is not behind");
        assert!(lead_ns < 1_000 || self.model.may_be_ahead, "the log is {lead_ns} ns ahead");
    }

    /// Returns the commit time.
    pub(super) fn append_batch(&mut self) -> u64 {
        let at = self.random.usize(..3);
        let (id, batch) = (self.model.streams[at].id, self.model.streams[at].events.len());
        let mut events = Vec::<Event>::new();
        for offset in batch..batch + [1, 1, 2, 6][self.random.usize(..4)] {
            self.serial += 1;
            let subject = self.subject();
            let block = events.last().filter(|e| e.subject == subject).map_or(offset, |e| e.block);
            events.push(Event { serial: self.serial, subject, batch, block, ..Event::default() });
        }
        let timestamp_ns = self.under_faults(|node, _| {
            let (offset, timestamp_ns) = node.append(id, &events)?;
            assert_eq!(offset, batch);
            Ok(timestamp_ns)
        });
        let since_ns = timestamp_ns.max(self.model.now_ns);
        self.model.streams[at].events.extend(events.into_iter().map(|e| Event { since_ns, ..e }));
        timestamp_ns
    }

    /// A repeated batch adds nothing. If any of it was erased, it is rejected.
    pub(super) fn redeliver(&mut self) {
        let stream = self.model.streams[self.random.usize(..3)].clone();
        let batches = stream.events.chunk_by(|a, b| a.batch == b.batch);
        let is_retained = |batch: &&[Event]| {
            let first = batch[0].batch as u64;
            stream.expired.range(first..first + batch.len() as u64).next().is_none()
        };
        let retained = Vec::from_iter(batches.filter(is_retained));
        let Some(batch) = self.random.choice(retained) else { return };
        self.under_faults(|node, _| {
            let expected =
                (!batch.iter().any(|event| event.erased_by.is_some())).then_some(batch[0].batch);
            match node.append(stream.id, batch) {
                Err(e) if e.reason() == ErrorReason::ErasedEventId => assert_eq!(expected, None),
                result => assert_eq!(Some(result?.0), expected),
            }
            Ok(())
        });
    }

    pub(super) fn erase(&mut self) {
        if self.random.bool() {
            self.end_suspension();
        }
        self.erase_as_is();
    }

    /// References are reused with other scopes.
    pub(super) fn erase_as_is(&mut self) {
        let reference = format!("request-{}", self.random.u8(..4));
        let mut request = EraseRequest { reference, ..Default::default() };
        let stream = &self.model.streams[self.random.usize(..3)];
        if stream.events.is_empty() || self.random.bool() {
            request.subject = self.subject();
        } else {
            request.stream_id = stream.id;
            request.offsets =
                [(); 2].map(|()| self.random.u64(..stream.events.len() as u64)).into();
        }
        println!("  {request:?}");
        self.model.erase(&request, self.node.status("").unwrap().is_expiry_suspended);
        self.under_faults(|node, model| {
            check_receipt(node, model, &request.reference, &call!(node, Erase, request.clone())?)
        });
        // The subject may have no events, or the call may have been repeated.
        let accept = ErasureDecision { accept_unmatched: true, ..Default::default() };
        let decision = EraseRequest { reference: request.reference, ..Default::default() };
        let decision = Tagged::from(Request::Erase(decision)).with(tag::DECISION, accept);
        self.under_faults(|node, _| node.execute(decision.clone()));
    }

    pub(super) fn expire(&mut self) {
        self.expire_automatically();
        self.end_suspension();
        let due = self.model.streams.each_ref().map(|s| (s.id, self.model.after_expiry(s)));
        self.under_faults(|node, _| {
            for range in call!(node, Expire, ExpireRequest::default())?.ranges {
                let (_, due) = due.iter().find(|(id, _)| *id == range.stream_id).unwrap();
                let mut offsets = range.first_offset..range.end_offset;
                assert!(offsets.all(|offset| due.contains(&offset)), "{range:?}");
            }
            Ok(())
        });
        for (stream, (_, due)) in self.model.streams.iter_mut().zip(due) {
            stream.expired = due;
        }
    }

    /// The daily pass may wait, but never removes more than an explicit one.
    pub(super) fn expire_automatically(&mut self) {
        kimberlite::core::block_on(self.node.engine.run_expiry()).unwrap();
        for at in 0..3 {
            let stream = &self.model.streams[at];
            let expired = self.node.expired(stream);
            assert!(stream.expired.is_subset(&expired), "{}", stream.name);
            assert!(expired.is_subset(&self.model.after_expiry(stream)), "{}", stream.name);
            self.model.streams[at].expired = expired;
        }
    }

    fn end_suspension(&mut self) {
        if self.node.status("").unwrap().is_expiry_suspended {
            let now = chrono::DateTime::from_timestamp_nanos(self.model.now_ns.cast_signed());
            let request = ConfirmClockRequest { date: now.date_naive().to_string() };
            self.under_faults(|node, _| call!(node, ConfirmClock, request.clone()));
            assert!(!self.node.status("").unwrap().is_expiry_suspended);
        }
    }

    pub(super) fn toggle_hold(&mut self) {
        let name = self.subject();
        if self.model.holds.remove(&name) {
            let request = ReleaseHoldRequest { name };
            self.under_faults(|node, _| call!(node, ReleaseHold, request.clone()));
        } else {
            self.model.holds.insert(name.clone());
            let request = PlaceHoldRequest { subject: name.clone(), name, stream_id: 0 };
            self.under_faults(|node, _| call!(node, PlaceHold, request.clone()));
        }
    }

    /// A new principal reads one subject, or a whole stream.
    pub(super) fn access(&mut self) {
        self.serial += 1;
        let (actor, subject) = (format!("clerk-{}", self.serial), self.subject());
        let (at, names_subject) = (self.random.usize(..3), self.random.bool());
        let filter = names_subject.then_some(&*subject);
        self.under_faults(|node, model| node.read(&actor, &model.streams[at], filter));
        let is_seen =
            |(_, event): (_, &Event)| event.subject == subject && event.erased_by.is_none();
        if self.model.streams[at].retained().any(is_seen) {
            self.model.accesses.push(Access { actor, subject, names_subject });
        }
    }

    pub(super) fn sign(&mut self) {
        let signed = self.under_faults(|node, _| call!(node, SignLedger, Default::default()));
        self.checkpoints.push((self.node.engine.position(), signed.checkpoint));
    }

    pub(super) fn compact(&mut self) {
        self.under_faults(|node, _| node.engine.compact_now());
        assert!(self.node.status("").unwrap().members[0].is_removed);
        self.check_residue();
    }

    /// Also encrypts a plaintext database. Afterwards, the new key alone opens it.
    pub(super) fn rotate_key(&mut self) {
        let (new, old) = match self.node.keys.parse::<u8>() {
            Ok(old) => ((old % 9 + 1).to_string(), old.to_string()),
            Err(_) => ("1".into(), "p".into()),
        };
        self.node.keys = format!("{new}{old}");
        match self.node.engine.encrypted_disk() {
            Some(disk) => disk.set_keys(keys(&self.node.keys)).unwrap(),
            None => self.restart(),
        }
        self.under_faults(|node, _| {
            loop {
                match node.engine.encrypted_disk().unwrap().convert_step() {
                    Ok(None) => return Ok(()),
                    Err(e) if e.detail.contains("are compacted") => node.engine.compact_now()?,
                    step => _ = step?,
                }
            }
        });
        self.node.keys = new;
        self.restart();
        self.check_residue();
    }
}
