//! A verification that succeeds only if it has covered every copy of a stream.

use bytes::Bytes;
use kimberlite_wire::{
    Error, ErrorCode, Request, Response, Tagged, VerifyRequest, VerifyResponse, tag,
};

use super::generated_types::VerifiedStream;
use crate::client::Client;
use crate::config::CallOptions;
use crate::read::verify::check_none_skipped;
use crate::types::{StreamId, unexpected_response};

impl Client {
    /// Like [`Client::verify_members`], with all tagged fields of the response.
    pub async fn verify_tagged(
        &self,
        stream: StreamId,
        options: &CallOptions,
    ) -> Result<Tagged<VerifyResponse>, Error> {
        let request = Request::Verify(VerifyRequest { stream_id: stream.0 });
        let answer = self.backend.call(request, Bytes::new(), options, None).await?;
        match answer.body {
            Response::Verify(body) => Ok(Tagged { body, tags: answer.tags }),
            other => Err(unexpected_response(&other)),
        }
    }
}

pub(super) async fn verify_cluster(
    client: &Client,
    stream: StreamId,
    call: &CallOptions,
) -> Result<VerifiedStream, Error> {
    let Tagged { body: found, tags } = client.verify_tagged(stream, call).await?;
    if !found.valid {
        let offset = found.first_bad_offset;
        let detail = format!("the block at offset {offset} does not match the hash chain");
        return Err(Error::new(ErrorCode::Corruption, detail));
    }
    check_none_skipped(&tags.or_default(tag::SKIPPED_MEMBERS))?;
    let missing = || Error::protocol("the response to verify omits unhashed_writers");
    let unhashed_writers = tags.get(tag::UNHASHED_WRITERS).ok_or_else(missing)?;
    let given_up = tags.or_default(tag::GIVEN_UP);
    Ok(VerifiedStream {
        count: found.count,
        head: found.head.to_vec(),
        unhashed_writers,
        given_up,
        supplied_times: tags.or_default(tag::SUPPLIED_TIMES),
    })
}
