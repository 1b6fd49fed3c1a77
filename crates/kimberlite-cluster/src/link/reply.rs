//! What members answer: `0 | fields`, or `1 | error`.

use std::time::Duration;

use kimberlite_engine::ReportFile;
use kimberlite_log::LogSpace;
use kimberlite_wire::Error;
use kimberlite_wire::codec::{DecodeError, Field, Reader};
use openraft::raft::{AppendEntriesResponse, VoteResponse};

use super::request::{put_log_id, put_vote, take_log_id, take_vote};
use crate::members::MemberInfo;
use crate::types::{LogId, RaftTypes};
use crate::write_times::DiskLatency;

pub(crate) fn encode<T: Field>(result: Result<T, Error>) -> Vec<u8> {
    let mut out = vec![u8::from(result.is_err())];
    match result {
        Ok(reply) => reply.put(&mut out),
        Err(error) => error.encode(&mut out),
    }
    out
}

pub(crate) fn decode<T: Field>(body: &[u8]) -> Result<T, Error> {
    let reader = &mut Reader::new(body);
    if reader.required("is_error")? {
        return Err(Error::decode(&body[1..])?);
    }
    Ok(T::take(reader)?)
}

/// How a server is doing. One that is not a member yet has the member id 0.
#[derive(Clone, Debug, Default)]
pub(crate) struct Report {
    pub member_id: u64,
    pub log_id: [u8; 16],
    pub cluster_id: [u8; 16],
    pub info: MemberInfo,
    /// The addresses in its configuration, in order; only before it is a member.
    pub listed: Vec<String>,
    /// Whether its folder holds a single node's database.
    pub has_database: bool,
    pub position: u64,
    /// How long ago it had applied all that the leader had committed.
    pub lag_ms: u64,
    pub wall_ns: u64,
    pub config_digest: u64,
    pub has_room: bool,
    pub clock: ClockState,
    /// Why it should not lead or, before it is a member, why it objects to founding; or empty.
    pub problem: String,
    /// A digest of its token hashes.
    pub token_digest: u64,
    /// An index of its log, and the space after that entry; `None` before it is a member.
    pub space: Option<(u64, LogSpace)>,
    /// Whether `problem` describes an entry that it cannot replicate.
    pub is_stalled: bool,
    /// Whether it has applied compacted blocks, but not yet the records of their removal.
    pub is_incomplete: bool,
    /// Its security settings as `name=value`.
    pub settings: Vec<String>,
    /// Whether its clock is ahead of what it can prove, as after a restart.
    pub is_clock_unproven: bool,
    /// `None` without recent writes.
    pub latency: Option<DiskLatency>,
    /// The position of the newest removal that it has applied.
    pub last_removal: u64,
    /// Whether an operator has requested a new database on it; only before it is a member.
    pub is_init_requested: bool,
}

/// What a member thinks of its clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ClockState {
    /// It is off the others', or has not been compared since the start or since it was set.
    #[default]
    Doubted = 0,
    /// It agrees with the others after a long jump ahead, for which nobody has vouched.
    Jumped = 1,
    Right = 2,
}

impl Field for Report {
    fn put(&self, out: &mut Vec<u8>) {
        self.member_id.put(out);
        self.log_id.put(out);
        self.cluster_id.put(out);
        self.info.put(out);
        self.listed.put(out);
        self.has_database.put(out);
        for number in [self.position, self.lag_ms, self.wall_ns, self.config_digest] {
            number.put(out);
        }
        self.has_room.put(out);
        (self.clock as u8).put(out);
        self.problem.put(out);
        self.token_digest.put(out);
        self.space.is_some().put(out);
        if let Some((index, space)) = self.space {
            [index, space.bytes, space.bytes_with_reserve].iter().for_each(|n| n.put(out));
        }
        self.is_stalled.put(out);
        self.is_incomplete.put(out);
        self.settings.put(out);
        self.is_clock_unproven.put(out);
        self.latency.is_some().put(out);
        if let Some(DiskLatency { low, high }) = self.latency {
            [low, high].iter().for_each(|time| (time.as_micros() as u64).put(out));
        }
        self.last_removal.put(out);
        self.is_init_requested.put(out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Report, DecodeError> {
        Ok(Report {
            member_id: reader.required("member_id")?,
            log_id: reader.required("log_id")?,
            cluster_id: reader.required("cluster_id")?,
            info: reader.required("info")?,
            listed: reader.required("listed")?,
            has_database: reader.required("has_database")?,
            position: reader.required("position")?,
            lag_ms: reader.required("lag_ms")?,
            wall_ns: reader.required("wall_ns")?,
            config_digest: reader.required("config_digest")?,
            has_room: reader.required("has_room")?,
            clock: match reader.required::<u8>("clock")? {
                1 => ClockState::Jumped,
                2 => ClockState::Right,
                _ => ClockState::Doubted,
            },
            problem: reader.required("problem")?,
            token_digest: reader.required("token_digest")?,
            space: reader.required::<bool>("has_space")?.then(|| take_space(reader)).transpose()?,
            is_stalled: reader.required("is_stalled")?,
            is_incomplete: reader.required("is_incomplete")?,
            settings: reader.required("settings")?,
            is_clock_unproven: reader.required("is_clock_unproven")?,
            latency: reader
                .required::<bool>("has_latency")?
                .then(|| take_latency(reader))
                .transpose()?,
            last_removal: reader.required("last_removal")?,
            is_init_requested: reader.required("is_init_requested")?,
        })
    }
}

fn take_space(reader: &mut Reader<'_>) -> Result<(u64, LogSpace), DecodeError> {
    let (index, bytes) = (reader.required("index")?, reader.required("bytes")?);
    Ok((index, LogSpace { bytes, bytes_with_reserve: reader.required("bytes_with_reserve")? }))
}

fn take_latency(reader: &mut Reader<'_>) -> Result<DiskLatency, DecodeError> {
    let mut time = |name| reader.required(name).map(Duration::from_micros);
    Ok(DiskLatency { low: time("low_us")?, high: time("high_us")? })
}

/// The backup reports in a member's directory.
pub(crate) struct ReportFiles {
    /// The log up to here has the reports whose files the member has deleted.
    pub position: u64,
    pub files: Vec<ReportFile>,
}

impl Field for ReportFiles {
    fn put(&self, out: &mut Vec<u8>) {
        self.position.put(out);
        (self.files.len() as u64).put(out);
        for file in &self.files {
            file.name.put(out);
            file.report.put(out);
        }
    }

    fn take(reader: &mut Reader<'_>) -> Result<ReportFiles, DecodeError> {
        let (position, mut files) = (reader.required("position")?, Vec::new());
        for _ in 0..reader.required::<u64>("count")? {
            files.push(ReportFile {
                name: reader.required("name")?,
                report: reader.required("report")?,
            });
        }
        Ok(ReportFiles { position, files })
    }
}

pub(crate) struct AppendReply {
    pub response: AppendEntriesResponse<RaftTypes>,
    /// The member's last applied entry.
    pub applied: Option<LogId>,
    /// Whether it is copying files, and wants no entries meanwhile.
    pub is_copying: bool,
}

impl Field for AppendReply {
    fn put(&self, out: &mut Vec<u8>) {
        match &self.response {
            AppendEntriesResponse::Success => out.push(0),
            AppendEntriesResponse::Conflict => out.push(1),
            AppendEntriesResponse::HigherVote(vote) => {
                out.push(2);
                put_vote(vote, out);
            }
            AppendEntriesResponse::PartialSuccess(last) => {
                out.push(3);
                put_log_id(last.as_ref(), out);
            }
        }
        put_log_id(self.applied.as_ref(), out);
        self.is_copying.put(out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<AppendReply, DecodeError> {
        let response = match u8::take(reader)? {
            0 => AppendEntriesResponse::Success,
            1 => AppendEntriesResponse::Conflict,
            2 => AppendEntriesResponse::HigherVote(take_vote(reader)?),
            3 => AppendEntriesResponse::PartialSuccess(take_log_id(reader)?),
            _ => return Err(DecodeError::new("is an unknown response to entries")),
        };
        let applied = take_log_id(reader)?;
        Ok(AppendReply { response, applied, is_copying: reader.required("is_copying")? })
    }
}

pub(crate) struct VoteReply(pub VoteResponse<RaftTypes>);

impl Field for VoteReply {
    fn put(&self, out: &mut Vec<u8>) {
        put_vote(&self.0.vote, out);
        put_log_id(self.0.last_log_id.as_ref(), out);
        self.0.vote_granted.put(out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<VoteReply, DecodeError> {
        let (vote, last_log_id) = (take_vote(reader)?, take_log_id(reader)?);
        Ok(VoteReply(VoteResponse { vote, last_log_id, vote_granted: reader.required("granted")? }))
    }
}
