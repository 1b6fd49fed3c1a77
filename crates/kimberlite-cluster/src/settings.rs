//! Compares the security settings of members. Only settings that both members report are compared,
//! so releases can add settings.

use std::collections::BTreeMap;

const ENCRYPTION: &str = "encryption";
const ON: &str = "on";
/// Reported among the settings. It has no value, so no release compares it.
const RELOAD_FAILED: &str = "reload_failed";

type Settings = BTreeMap<String, String>;

/// This member's settings, and the last known ones of the others. An unreachable member still
/// counts, because it may return and lead.
#[derive(Debug)]
pub(crate) struct SecuritySettings {
    own: Settings,
    pub(crate) has_reload_failed: bool,
    peers: BTreeMap<u64, Settings>,
}

impl SecuritySettings {
    pub(crate) fn new(is_encrypted: bool) -> SecuritySettings {
        let encryption = (ENCRYPTION.into(), if is_encrypted { ON } else { "off" }.into());
        SecuritySettings {
            own: [encryption].into(),
            has_reload_failed: false,
            peers: BTreeMap::new(),
        }
    }

    pub(crate) fn set(&mut self, settings: &[(&str, String)]) {
        self.own.extend(settings.iter().map(|(name, value)| (name.to_string(), value.clone())));
    }

    /// The list for this member's report.
    pub(crate) fn own(&self) -> Vec<String> {
        let settings = self.own.iter().map(|(name, value)| format!("{name}={value}"));
        settings.chain(self.has_reload_failed.then(|| RELOAD_FAILED.into())).collect()
    }

    /// The problem of a member that has reported these settings, if its reload has failed.
    pub(crate) fn describe_reload(reported: &[String]) -> Option<String> {
        let has_failed = reported.iter().any(|setting| setting == RELOAD_FAILED);
        has_failed.then(|| "it has failed to reload its configuration; see its log".into())
    }

    pub(crate) fn note_report(&mut self, member_id: u64, reported: &[String]) {
        let pairs = reported.iter().filter_map(|setting| setting.split_once('='));
        self.peers.insert(member_id, pairs.map(|(name, to)| (name.into(), to.into())).collect());
    }

    pub(crate) fn retain(&mut self, is_member: impl Fn(u64) -> bool) {
        self.peers.retain(|id, _| is_member(*id));
    }

    pub(crate) fn is_any_peer_encrypted(&self) -> bool {
        self.peers.values().any(|peer| peer.get(ENCRYPTION).is_some_and(|value| value == ON))
    }

    /// Each setting's name, and the number of members whose value differs from this member's.
    pub(crate) fn counts(&self) -> Vec<(String, usize)> {
        let count = |(name, own): (&String, &String)| {
            let values = self.peers.values().filter_map(|peer| peer.get(name));
            (name.clone(), values.filter(|value| *value != own).count())
        };
        self.own.iter().map(count).collect()
    }

    /// How a member differs from this one, which is at `own_address`.
    pub(crate) fn describe(&self, member_id: u64, own_address: &str) -> Option<String> {
        let describe = |(name, value)| {
            let own = self.own.get(name).filter(|own| *own != value)?;
            Some(format!("{name} is {value} instead of {own}"))
        };
        let list =
            Vec::from_iter(self.peers.get(&member_id)?.iter().filter_map(describe)).join(", ");
        (!list.is_empty())
            .then(|| format!("its security settings differ from those of {own_address}: {list}"))
    }
}
