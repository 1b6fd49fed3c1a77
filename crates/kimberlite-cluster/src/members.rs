//! Who the members are, as membership entries of the log say it.
//!
//! ```text
//! version 2 | list of sets of voters (two while they change) | list of members
//! member: id 8 | length 8 | address | client address | release | format 2
//! ```

use std::collections::{BTreeMap, BTreeSet};

use kimberlite_wire::codec::{DecodeError, Field, Reader, put_bytes};

const VERSION: u16 = 1;
/// The newest kinds of entries and messages that this release understands. Format 6 adds the
/// commands numbered from 46, and the features that need them wait until every member has it.
pub(crate) const FORMAT: u16 = 6;
/// The format of the last release. A leader accepts writes only when every member has announced at
/// least this one. Stored memberships also name formats 1 to 4.
pub(crate) const OLDEST_FORMAT: u16 = 5;

pub(crate) type Membership = openraft::Membership<u64, MemberInfo>;

/// What the cluster knows of a member besides its id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct MemberInfo {
    pub address: String,
    pub client_address: String,
    pub release: String,
    pub format: u16,
}

impl Field for MemberInfo {
    fn put(&self, out: &mut Vec<u8>) {
        let mut fields = Vec::new();
        for text in [&self.address, &self.client_address, &self.release] {
            text.put(&mut fields);
        }
        self.format.put(&mut fields);
        // With a length, so that it can gain fields.
        put_bytes(out, &fields);
    }

    fn take(reader: &mut Reader<'_>) -> Result<MemberInfo, DecodeError> {
        let fields = &mut Reader::new(reader.take_bytes()?);
        Ok(MemberInfo {
            address: fields.required("address")?,
            client_address: fields.required("client_address")?,
            release: fields.required("release")?,
            format: fields.required("format")?,
        })
    }
}

pub(crate) fn encode(membership: &Membership) -> Vec<u8> {
    let mut out = Vec::new();
    VERSION.put(&mut out);
    let voters = membership.get_joint_config().iter().map(|ids| ids.iter().copied().collect());
    voters.collect::<Vec<Vec<u64>>>().put(&mut out);
    (membership.nodes().count() as u64).put(&mut out);
    for (id, info) in membership.nodes() {
        id.put(&mut out);
        info.put(&mut out);
    }
    out
}

pub(crate) fn decode(body: &[u8]) -> Result<Membership, DecodeError> {
    let reader = &mut Reader::new(body);
    if u16::take(reader)? != VERSION {
        return Err(DecodeError::new("names the members in the format of a newer release"));
    }
    let voters: Vec<Vec<u64>> = reader.required("voters")?;
    let mut members = BTreeMap::new();
    for _ in 0..u64::take(reader)? {
        members.insert(u64::take(reader)?, MemberInfo::take(reader)?);
    }
    let voters = voters.into_iter().map(BTreeSet::from_iter).collect();
    Membership::new(voters, members).map_err(|_| DecodeError::new("names invalid voters"))
}

/// Whether the members for which `counts` holds are a majority, while the voters change of both the
/// old and the new ones.
pub(crate) fn is_majority(membership: &Membership, counts: impl Fn(u64) -> bool) -> bool {
    let has_majority =
        |ids: &BTreeSet<u64>| ids.iter().filter(|id| counts(**id)).count() * 2 > ids.len();
    let voters = membership.get_joint_config();
    !voters.is_empty() && voters.iter().all(has_majority)
}

pub(crate) fn is_voter(membership: &Membership, id: u64) -> bool {
    membership.get_joint_config().iter().any(|ids| ids.contains(&id))
}
