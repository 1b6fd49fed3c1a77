//! Stored blocks as they are, for those who prove them.

use std::fmt;

use bytes::Bytes;
use kimberlite_wire::Error;
use kimberlite_wire::block::BlockView;

use super::request::{BlockForm, RequestedEvents};
use crate::answer::Answer;
use crate::backend::Backend;
use crate::config::CallOptions;
use crate::types::StreamId;

/// Stored blocks of one stream, in order and byte for byte as in the log. Their checksums were
/// checked. [`crate::verify_blocks`] proves their contents and their chain.
pub struct Blocks {
    bytes: Bytes,
    end_offset: u64,
    position: u64,
}

impl Blocks {
    /// The blocks, one after the other.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// The stream's next offset at the time of the read.
    pub fn end_offset(&self) -> u64 {
        self.end_offset
    }

    /// The position that they reflect.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// The blocks one by one.
    pub fn iter(&self) -> impl Iterator<Item = Result<BlockView<'_>, Error>> {
        let mut rest = &self.bytes[..];
        std::iter::from_fn(move || {
            if rest.is_empty() {
                return None;
            }
            match BlockView::parse(rest) {
                Ok(Some((block, len))) => {
                    rest = &rest[len..];
                    Some(Ok(block))
                }
                Ok(None) => {
                    rest = &[];
                    Some(Err(Error::protocol("the last block is truncated")))
                }
                Err(e) => {
                    rest = &[];
                    Some(Err(e.into()))
                }
            }
        })
    }

    /// See [`crate::Client::read_blocks`].
    pub(crate) async fn read(
        backend: &Backend,
        stream: StreamId,
        from_offset: u64,
        max_events: u64,
        max_bytes: u64,
        form: BlockForm,
        options: &CallOptions,
    ) -> Result<Blocks, Error> {
        let tenant_id = backend.tenant_id();
        let requested = RequestedEvents { tenant_id, stream, from_offset, max_events };
        let answer = requested.fetch(backend, max_bytes, form, 0, options).await?;
        let mut intact = 0;
        let bytes = join(answer.payload);
        let answer = Answer { payload: vec![bytes.clone()], ..answer };
        let (end_offset, position) = requested.check(&answer, &mut |block| {
            intact += block.header.block_len();
            Ok(())
        })?;
        Ok(Blocks { bytes: bytes.slice(..intact), end_offset, position })
    }
}

impl fmt::Debug for Blocks {
    /// Shows the shape, never the data.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Blocks")
            .field("bytes", &self.bytes.len())
            .field("end_offset", &self.end_offset)
            .finish()
    }
}

/// Joins the chunks of a payload. A single one is not copied.
fn join(mut chunks: Vec<Bytes>) -> Bytes {
    if chunks.len() <= 1 {
        return chunks.pop().unwrap_or_default();
    }
    let mut all = Vec::with_capacity(chunks.iter().map(Bytes::len).sum());
    chunks.iter().for_each(|chunk| all.extend_from_slice(chunk));
    Bytes::from(all)
}
