//! Storage quotas, and the usage that they limit.

use kimberlite_engine::{EngineOptions, RemovalSettings};
use kimberlite_testbed::seeds;
use kimberlite_wire::*;

use super::site::*;
use crate::released::versions;
use crate::sql_index::Random;
use crate::state::segments_only;
use crate::support::*;

/// What each block counts for in addition to its length.
const OVERHEAD: u64 = 128;

impl Client {
    fn set_quota(&self, tenant_id: u64, quota_bytes: u64) -> Result<u64, Error> {
        call!(self, SetQuota, SetQuotaRequest { tenant_id, quota_bytes }).map(|r| r.used_bytes)
    }

    /// The usage and the quota.
    fn usage(&self, tenant_id: u64) -> Result<(u64, u64), Error> {
        let found = call!(self, TenantUsage, TenantUsageRequest { tenant_id })?;
        Ok((found.used_bytes, found.quota_bytes))
    }

    fn transact(&self, streams: [u64; 2], data: [&[u8]; 2]) -> Result<(), Error> {
        let batch = events(data);
        let append = |stream_id| StreamAppend { stream_id, expected_offset: ANY, count: 1 };
        let (appends, payload_crc) = (streams.map(append).into(), batch.crc());
        let request = TransactRequest { appends, count: 2, payload_crc, ..Default::default() };
        block_on(self.start(Request::Transact(request), batch.payload().clone())).map(drop)
    }

    /// The usage of tenant 1 according to the blocks that a reader receives.
    fn read_usage(&self) -> u64 {
        let of_stream = |info: &StreamInfo| -> u64 {
            let name = &info.name;
            let first =
                self.count(&format!("SELECT first_offset FROM _streams WHERE name = '{name}'"));
            let (mut offset, mut usage) = (first as u64, 0);
            while offset < info.next_offset {
                for block in blocks(&self.raw_read(info.stream_id, offset, 1 << 18).unwrap()) {
                    let (count, erased) = (block.header.count, block.erased());
                    let body_len = erased.map_or(block.header.body_len, |e| e.original_len());
                    let len = block::block_len(body_len as usize).max(56 * count as usize);
                    let is_erased = erased.is_some_and(|erased| erased.count() == count);
                    usage += OVERHEAD + if is_erased { 128 } else { len as u64 };
                    offset = block.end_offset();
                }
            }
            usage
        };
        self.list(0, 0).unwrap().streams.iter().map(of_stream).sum()
    }
}

/// A write fits exactly or is rejected whole. Everything but new events works beyond the quota.
#[test]
fn a_full_tenant_rejects_only_new_events() {
    let site = Site::new(1);
    site.create_tenant(2).unwrap();
    let other = client(&site.engine, "other", 2, Role::Writer);
    let streams =
        ["a", "b"].map(|name| site.create_stream(name, DataClass::Phi).unwrap().stream_id);
    let (producer, batch) = (site.open_producer().unwrap(), events(["x"]));
    let append = |sequence| site.append_with(streams[0], ANY, &batch, key(producer, sequence, 1));
    append(1).unwrap();
    let one = site.set_quota(1, 1 << 20).unwrap();
    assert_eq!((one, site.set_quota(1, 2 * one)), (site.read_usage(), Ok(one)));
    assert_eq!(code(site.transact(streams, [b"x", b"y"])), ErrorCode::LimitExceeded);
    let committed = append(2).unwrap();
    let error = append(3).unwrap_err();
    assert_eq!((error.reason(), error.value), (ErrorReason::QuotaExceeded, 2 * one));
    assert!(error.detail.contains(&format!("quota of {} bytes", 2 * one)), "{error}");
    assert!(!error.is_retryable() && site.data(streams[1]).is_empty());

    site.set_quota(1, 1).unwrap();
    assert_eq!(append(2), Ok(committed));
    other.append(other.stream("s"), &[b"x"]).unwrap();
    assert_eq!(site.data(streams[0]).len(), 2);
    site.hold(0, "");
    site.release();
    assert_eq!(site.erase(at_offsets(streams[0], &[0])).unwrap().erased, 1);
    assert_eq!(site.set_quota(1, one), Ok(one + 256));
    site.policy(expiring("", 1));
    site.pass_hours(2);
    site.expire().unwrap();
    assert_eq!(site.usage(1), Ok((0, one)));
    append(3).unwrap();
    assert_eq!(site.set_quota(1, 0), Ok(one));
    append(4).unwrap();
    assert_eq!((site.usage(1), site.engine.quotas()), (Ok((2 * one, 0)), vec![]));
}

/// Empty events are charged for their entries and request rows, alone or in a shared block.
#[test]
fn tiny_appends_pay_for_their_overhead() {
    const QUOTA: u64 = 50_000;
    for concurrency in [1, 64] {
        let user = root(&memory());
        let (stream, batch) = (user.stream("s"), events([""]));
        let (producer, mut sequence) = (user.open_producer().unwrap(), 0);
        user.set_quota(1, QUOTA).unwrap();
        let mut start = |_| {
            sequence += 1;
            user.start_append(stream, ANY, &batch, key(producer, sequence, sequence.max(64) - 63))
        };
        while Vec::from_iter((0..concurrency).map(&mut start))
            .into_iter()
            .all(|a| block_on(a).is_ok())
        {}
        let stored = user.raw_read(stream, 0, 1 << 18).unwrap();
        let in_log = |b: block::BlockView<'_>| 72 + 56 * b.events().len() + b.header.block_len();
        let bytes = blocks(&stored).map(in_log).sum::<usize>() as u64;
        assert!((QUOTA / 2..QUOTA * 3 / 2).contains(&bytes), "{bytes} of {concurrency}");
        assert!(user.usage(1).unwrap().0 <= QUOTA);
    }
}

/// A tenant's admin sees its quota but cannot change it. Changes and refusals are audited.
#[test]
fn only_an_admin_of_all_tenants_sets_quotas() {
    let engine = memory();
    let (root, own) = (root(&engine), client(&engine, "own", 2, Role::Admin));
    for quota in [500, 500, 0, 0, 900] {
        assert_eq!(root.set_quota(2, quota), Ok(0));
    }
    assert_eq!(own.usage(2), Ok((0, 900)));
    assert_eq!([code(own.set_quota(2, 0)), code(own.usage(1))], [ErrorCode::PermissionDenied; 2]);
    for tenant_id in [0, 9] {
        let codes = [code(root.set_quota(tenant_id, 1)), code(root.usage(tenant_id))];
        assert_eq!(codes, [ErrorCode::TenantNotFound; 2]);
    }
    for trail in [root.audited(), own.audited()] {
        let changes = trail.iter().filter(|r| r["event"] == "quota_set" && r["tenant_id"] == 2);
        let numbers =
            |r: &serde_json::Value| format!("{} {}", r["previous_quota_bytes"], r["quota_bytes"]);
        assert_eq!(Vec::from_iter(changes.map(numbers)), ["0 500", "500 0", "0 900"]);
    }
    assert!(own.audited().iter().any(|r| r["event"] == "access_refused" && r["tenant_id"] == 2));
}

/// Through every layout and removal, the counted usage equals that of the blocks, also when it
/// comes from a checkpoint, from a compacted log alone, or from a new measurement.
#[test] // slow
fn usage_follows_the_retained_blocks() {
    for seed in seeds(2, 100) {
        let (mut site, mut random) = (Site::new(seed), Random(seed + 1));
        site.policy(expiring("", 10));
        site.policy(SetPolicyRequest { pack_blocks: true, ..expiring("packed", 10) });
        site.set_quota(1, ANY).unwrap();
        for step in 0..80 {
            let stream = site.stream(random.of(&["packed", "own", "other"]));
            let (count, len) = (1 + random.below(5), [0, 30, 9_000][random.below(3)]);
            let action = random.below(14);
            let mut subject = || format!("p{}", random.below(3));
            match action {
                0 | 1 => drop(site.erase(of_subject(&subject())).unwrap()),
                2 | 3 => {
                    site.pass_hours(6);
                    site.expire().unwrap();
                }
                4 => {
                    site.erase(at_offsets(stream, &[])).unwrap();
                    site.delete_stream(stream).unwrap();
                }
                5 => site.compact(),
                6 => {
                    site.engine.close();
                    site = site.on(if count > 2 {
                        segments_only(&site.disk)
                    } else {
                        site.disk.clone()
                    });
                }
                _ => {
                    let new = (0..count).map(|_| event(&subject(), &"x".repeat(len)));
                    site.write(stream, &Vec::from_iter(new));
                }
            }
            assert_eq!(site.usage(1), Ok((site.read_usage(), ANY)), "seed {seed}, step {step}");
        }
        let counted = site.set_quota(1, 0).unwrap();
        assert_eq!((site.usage(1), site.set_quota(1, 5)), (Ok((counted, 0)), Ok(counted)));
    }
}

/// The measurement for a new quota neither misses nor repeats concurrent appends.
#[test]
fn a_quota_is_set_under_load() {
    let user = root(&memory());
    user.engine.configure_removal(RemovalSettings::default()).unwrap();
    let stream = user.stream("s");
    std::thread::scope(|scope| {
        let writer =
            scope.spawn(|| (0..500).for_each(|_| _ = user.append(stream, &[b"x"]).unwrap()));
        loop {
            user.set_quota(1, 0).unwrap();
            user.set_quota(1, ANY).unwrap();
            if writer.is_finished() || user.info(stream).unwrap().next_offset > 300 {
                break;
            }
        }
    });
    assert_eq!(user.usage(1), Ok((500 * 264, ANY)));
}

/// The databases of released versions know their usage, from their own checkpoints and footers.
#[test]
fn released_databases_know_their_usage() {
    for version in versions() {
        let folder = tempfile::tempdir().unwrap();
        unpack(&version.join("closed"), folder.path());
        let options =
            EngineOptions { segment_bytes: 1 << 16, ..EngineOptions::folder(folder.path()) };
        let admin = root(&open(options.clone()));
        let used = admin.read_usage();
        assert!(used > 0 && admin.usage(1) == Ok((used, 0)) && admin.set_quota(1, 9) == Ok(used));
        admin.engine.close();
        assert_eq!(root(&open(options)).usage(1), Ok((used, 9)));
    }
}

/// A rejected write learns nothing about the usage of other streams.
#[test]
fn a_rejection_does_not_reveal_the_usage() {
    let site = Site::new(1);
    let (public, hidden) = (site.stream("public"), site.stream("hidden"));
    site.set_quota(1, 10_000).unwrap();
    let probe = || site.append(public, &[&[0; 20_000]]).unwrap_err();
    let before = probe();
    site.visit(hidden, "a");
    let after = probe();
    assert_eq!(before.reason(), ErrorReason::QuotaExceeded);
    assert_eq!((before.detail, before.value), (after.detail, after.value));
}
