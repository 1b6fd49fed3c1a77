//! Decodes removal notices, and lists the readers that have yet to commit them.

use kimberlite_wire::{Error, ErrorCode, PendingReadersRequest, Request, Response};

use super::generated_types::{ErasureReaders, EventRange, RemovalNotice};
use crate::client::Client;
use crate::cloud_events::members::{members_of, text};
use crate::config::CallOptions;
use crate::types::{StreamId, unexpected_response};

pub(super) async fn pending_readers(
    client: &Client,
    reference: &str,
    call: &CallOptions,
) -> Result<ErasureReaders, Error> {
    let request = PendingReadersRequest { reference: reference.into() };
    match client.request(Request::PendingReaders(request), call).await? {
        Response::PendingReaders(body) => Ok(ErasureReaders { readers: body.readers }),
        other => Err(unexpected_response(&other)),
    }
}

pub(super) fn parse_removal_notice(json: &str) -> Result<RemovalNotice, Error> {
    parse(json).ok_or_else(|| Error::invalid("json is not the data of a removal notice"))
}

/// A derived deserializer would be too large for the WebAssembly module.
fn parse(json: &str) -> Option<RemovalNotice> {
    let members = members_of(json)?;
    let string = |name: &str| text(members.get(name)?);
    let stream_id = StreamId(members.get("stream_id")?.get().parse().ok()?);
    let (mut rest, mut ranges) = (members.get("ranges")?.get().strip_prefix('[')?, Vec::new());
    // The array is valid JSON, so a comma or its closing bracket follows each element.
    while !rest.is_empty() {
        let (pair, after) = rest.trim_ascii_start().strip_prefix('[')?.split_once(']')?;
        let (first, end) = pair.split_once(',')?;
        let first_offset: u64 = first.trim_ascii().parse().ok()?;
        let end_offset = end.trim_ascii().parse().ok().filter(|end| first_offset < *end)?;
        ranges.push(EventRange { stream_id, first_offset, end_offset });
        rest = after.trim_ascii_start().get(1..)?;
    }
    let (kind, reference, stream) = (string("kind")?, string("reference")?, string("stream")?);
    Some(RemovalNotice { kind, reference, stream, stream_id, ranges })
}

#[cfg(test)]
mod tests {
    /// White space and unknown members are ignored, and only pairs of ascending offsets are ranges.
    #[test]
    fn ranges_are_validated() {
        let parse = |ranges: &str| {
            let rest = r#""kind":"erased","reference":"","stream":"s","stream_id":3,"new":[]"#;
            let notice = super::parse(&format!(r#"{{"ranges": {ranges} ,{rest}}}"#))?;
            Some(Vec::from_iter(notice.ranges.iter().map(|r| (r.first_offset, r.end_offset))))
        };
        assert_eq!(parse("[ [0, 1] ,\n[ 5,9 ] ]"), Some(vec![(0, 1), (5, 9)]));
        for bad in ["[]", "[1,2]", "[[1]]", "[[2,2]]", "[[1,2,3]]", "[[1,2],3]", "[[-1,2]]", "7"] {
            assert_eq!(parse(bad), None, "{bad}");
        }
    }
}
