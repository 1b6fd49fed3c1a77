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
use crate::members::{MemberInfo, OLDEST_FORMAT};

/// The id of the greeting's `Describe`. The link's calls have higher ones.
pub(super) const GREETING_ID: u64 = HELLO_ID + 1;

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
pub(super) fn check_reply(body: &[u8], own_format: u16) -> Result<(), Error> {
    check_release(&reply::decode::<ReportHead>(body)?.info, own_format)
}

/// VERSION_MISMATCH if this member cannot be in one cluster with the other.
pub(crate) fn check_release(other: &MemberInfo, own_format: u16) -> Result<(), Error> {
    // Only a simulated member has a lower format of its own.
    if other.format >= OLDEST_FORMAT.min(own_format) {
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

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use kimberlite_engine::BoxFuture;
    use tokio::io::DuplexStream;

    use super::*;
    use crate::environment::{Connection, Environment, lock};
    use crate::link::client::Link;

    /// A member of some format, which counts the requests that follow a greeting.
    #[derive(Clone, Debug, Default)]
    struct MockPeer {
        format: Arc<Mutex<u16>>,
        requests: Arc<Mutex<usize>>,
    }

    impl MockPeer {
        async fn serve(self, mut connection: DuplexStream) {
            let mut frames = FrameReader::default();
            while let Ok(next) = frames.next(&mut connection).await {
                let Some((id, body)) = next else { continue };
                let body = match Request::decode(&body).unwrap().1 {
                    // The first releases do not know it.
                    Request::Hello(_) => reply::encode::<bool>(Err(Error::protocol("unknown"))),
                    Request::Describe => {
                        let info = MemberInfo {
                            address: "db2:5433".into(),
                            release: "0.1.0".into(),
                            format: *lock(&self.format),
                            ..MemberInfo::default()
                        };
                        let (log_id, cluster_id) = Default::default();
                        reply::encode(Ok(ReportHead { member_id: 2, log_id, cluster_id, info }))
                    }
                    _ => {
                        *lock(&self.requests) += 1;
                        reply::encode(Ok(7u64))
                    }
                };
                connection.write_all(&frame(id, 0, |out| out.extend(body))).await.unwrap();
            }
        }
    }

    impl Environment for MockPeer {
        fn connect(&self, _: &str) -> BoxFuture<'static, io::Result<Box<dyn Connection>>> {
            let (near, far) = tokio::io::duplex(4_096);
            tokio::spawn(self.clone().serve(far));
            Box::pin(async { Ok(Box::new(near) as _) })
        }

        fn accept(&self) -> BoxFuture<'_, Option<Box<dyn Connection>>> {
            Box::pin(async { None })
        }

        fn spawn_blocking(&self, work: Box<dyn FnOnce() + Send>) {
            work();
        }
    }

    /// A member below format 5 gets no request, and the same link works once it is upgraded.
    #[tokio::test(start_paused = true)]
    async fn a_link_rejects_an_unsupported_member_until_it_is_upgraded() {
        let peer = MockPeer::default();
        let patience = Duration::from_secs(3);
        let link = Link::new(Arc::new(peer.clone()), "db2:5433", Addressee::default(), patience);
        for format in 1..=4 {
            *lock(&peer.format) = format;
            let error = link.call::<u64>(Request::Term).await.unwrap_err();
            assert_eq!((error.code, error.is_retryable()), (ErrorCode::VersionMismatch, false));
            assert!(error.detail.contains("db2:5433 runs Kimberlite 0.1.0"), "{error}");
            assert!(error.detail.contains("stop all members, upgrade them"), "{error}");
            assert_eq!((link.version_mismatch(), *lock(&peer.requests)), (Some(error), 0));
        }
        *lock(&peer.format) = 5;
        assert_eq!(link.call::<u64>(Request::Term).await, Ok(7));
        assert_eq!((link.version_mismatch(), *lock(&peer.requests)), (None, 1));
    }
}
