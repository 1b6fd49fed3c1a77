//! Opens a link's connection: asks for pulses, and rejects a peer whose release is too old.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use kimberlite_wire::codec::{DecodeError, Field, Reader};
use kimberlite_wire::versions::OLDEST_RELEASE;
use kimberlite_wire::{Error, ErrorCode};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};

use super::frame::{FrameReader, HELLO_ID, frame};
use super::reply;
use super::request::{Addressee, Request};
use crate::members::MemberInfo;

/// The id of the greeting's `Describe`. The link's calls have higher ones.
pub(super) const GREETING_ID: u64 = HELLO_ID + 1;

/// The member format of [`OLDEST_RELEASE`].
const OLDEST_FORMAT: u16 = 5;

/// Sends the greeting, and returns the peer's reply for [`check_reply`].
pub(super) async fn exchange(
    connection: &mut (impl AsyncRead + AsyncWrite + Unpin),
    frames: &mut FrameReader,
    to: Addressee,
    pulse: Duration,
) -> io::Result<Bytes> {
    let mut bytes = frame(HELLO_ID, 0, |out| Request::Hello(pulse).encode(to, out));
    bytes.extend(frame(GREETING_ID, 0, |out| Request::Describe.encode(Addressee::default(), out)));
    connection.write_all(&bytes).await?;
    connection.flush().await?;
    loop {
        if let Some((GREETING_ID, body)) = frames.next(connection).await? {
            return Ok(body);
        }
    }
}

/// Fails if the peer is too old, or cannot describe itself yet.
pub(super) fn check_reply(body: &[u8]) -> Result<(), Error> {
    check_release(&reply::decode::<ReportHead>(body)?.info)
}

/// VERSION_MISMATCH if this member cannot be in one cluster with the other.
pub(crate) fn check_release(other: &MemberInfo) -> Result<(), Error> {
    if other.format >= OLDEST_FORMAT {
        return Ok(());
    }
    let MemberInfo { address, release, .. } = other;
    let detail = format!(
        "the member at {address} runs Kimberlite {release}, but a rolling upgrade needs \
         {OLDEST_RELEASE} or later; stop all members, upgrade them, and start them again"
    );
    Err(Error::new(ErrorCode::VersionMismatch, detail))
}

/// The first fields of a `Report`, which are the same in every release.
struct ReportHead {
    member_id: u64,
    log_id: [u8; 16],
    cluster_id: [u8; 16],
    info: MemberInfo,
}

impl Field for ReportHead {
    fn put(&self, out: &mut Vec<u8>) {
        self.member_id.put(out);
        self.log_id.put(out);
        self.cluster_id.put(out);
        self.info.put(out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<ReportHead, DecodeError> {
        Ok(ReportHead {
            member_id: reader.required("member_id")?,
            log_id: reader.required("log_id")?,
            cluster_id: reader.required("cluster_id")?,
            info: reader.required("info")?,
        })
    }
}
