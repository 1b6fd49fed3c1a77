//! Random appends, erasures, expiries and restarts, compared with a list of the events.

use std::collections::{BTreeMap, BTreeSet};

use super::*;
use crate::conditional_model::Random;

const SUBJECTS: [&str; 5] = ["s0", "s1", "s2", "s3", "s4"];
const VALUES: [&str; 4] = ["a", "b", "c", "d"];

#[derive(Clone, Default)]
struct Model {
    /// By retained offset: the event's subject.
    events: BTreeMap<u64, &'static str>,
    next_offset: u64,
    /// By subject: its value, and the offset of the event that has it.
    owners: BTreeMap<&'static str, (&'static str, u64)>,
}

impl Model {
    /// `value` is empty for a null. Returns whether the event is accepted.
    fn append(&mut self, subject: &'static str, value: Option<&'static str>) -> bool {
        if self.owners.iter().any(|(other, owned)| *other != subject && Some(owned.0) == value) {
            return false;
        }
        match value {
            Some("") => _ = self.owners.remove(subject),
            Some(value) => _ = self.owners.insert(subject, (value, self.next_offset)),
            None => {}
        }
        self.events.insert(self.next_offset, subject);
        self.next_offset += 1;
        true
    }

    /// Drops the events that the database no longer has.
    fn follow(&mut self, site: &Site) {
        let rows = site.query("SELECT id FROM users WHERE subject IS NOT NULL").unwrap().concat();
        self.events.retain(|offset, _| rows.contains(&Value::Int64(*offset as i64)));
        self.owners.retain(|_, (_, offset)| self.events.contains_key(offset));
    }

    fn taken(&self) -> String {
        let values = BTreeSet::from_iter(self.owners.values().map(|(value, _)| *value));
        Vec::from_iter(values).join(" ")
    }
}

fn append(site: &Site, users: u64, model: &mut Model, random: &mut Random) {
    let mut after = model.clone();
    let mut is_valid = true;
    let mut words = Vec::new();
    for _ in 0..=random.below(3) {
        let subject = SUBJECTS[random.below(5) as usize];
        let value = match random.below(6) {
            0 | 1 => None,
            2 => Some(""),
            _ => Some(VALUES[random.below(4) as usize]),
        };
        is_valid &= after.append(subject, value);
        words.push(value.map_or(subject.to_string(), |value| format!("{subject}={value}")));
    }
    assert_eq!(claim(site, users, &words.join(" ")), is_valid, "{words:?}");
    if is_valid {
        *model = after;
    }
}

#[test] // slow
fn owners_match_the_model() {
    for seed in 0..rounds(6, 300) {
        let mut random = Random(seed.into());
        let mut site = Site::new(seed.into());
        let users = if seed % 2 == 0 { site.stream("users") } else { site.packed_stream("users") };
        make_unique(&site, "users").unwrap();
        site.policy(SetPolicyRequest { preserve_pack_blocks: true, ..expiring("users", 2) });
        let mut model = Model::default();
        for step in 0..120 {
            let reference = format!("request-{step}");
            match random.below(20) {
                0 | 1 if !model.events.is_empty() => {
                    let number = random.below(model.events.len() as u64) as usize;
                    let offset = *model.events.keys().nth(number).unwrap();
                    site.erase(EraseRequest { reference, ..at_offsets(users, &[offset]) }).unwrap();
                    model.follow(&site);
                }
                2 if !model.events.is_empty() => {
                    let subject = model.events.values().next().unwrap();
                    site.erase(EraseRequest { reference, ..of_subject(subject) }).unwrap();
                    model.follow(&site);
                }
                3..6 => {
                    site.pass_hours(1);
                    site.expire().unwrap();
                    let before = model.owners.clone();
                    model.follow(&site);
                    for subject in model.events.values() {
                        assert_eq!(model.owners.get(subject), before.get(subject), "seed {seed}");
                    }
                }
                6 => site = restart(site),
                7 if step % 3 == 0 => site.compact(),
                _ => append(&site, users, &mut model, &mut random),
            }
            assert_eq!(taken(&site, users, "a b c d"), model.taken(), "seed {seed}, step {step}");
        }
    }
}
