//! The bodies of `Request::Files`, and their replies.

use kimberlite_log::{FileList, ListedFile};
use kimberlite_wire::codec::{DecodeError, Field, Reader, put_bytes};

#[derive(Clone, Debug)]
pub(crate) enum FileRequest {
    /// Returns an [`Offer`], or the reason why the member should replay entries instead.
    List(Laggard),
    /// Returns the [`FilePart`] at a position.
    Read(ListedFile, u64),
    /// Has the source scrub a segment that could not be copied. Returns whether it is damaged.
    Check(u64),
}

/// The member that asks for files.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Laggard {
    pub member_id: u64,
    /// The index, term and timestamp of its last applied entry.
    pub applied: [u64; 3],
    /// The files must not contain what was removed up to this position.
    pub removed_through: u64,
    /// Whether an earlier list of this copy has passed the source's checks of the laggard.
    pub is_accepted: bool,
}

pub(crate) enum Offer {
    Files(FileList),
    /// The source is compacting, or writing a checkpoint. The number changes as it progresses.
    Preparing(u64),
}

/// Empty if the file has been replaced or deleted.
pub(crate) struct FilePart(pub Vec<u8>);

impl Field for FileRequest {
    fn put(&self, out: &mut Vec<u8>) {
        match self {
            FileRequest::List(laggard) => {
                out.push(1);
                laggard.member_id.put(out);
                laggard.applied.iter().for_each(|number| number.put(out));
                laggard.removed_through.put(out);
                laggard.is_accepted.put(out);
            }
            FileRequest::Read(file, at) => {
                out.push(2);
                file.put(out);
                at.put(out);
            }
            FileRequest::Check(segment) => {
                out.push(3);
                segment.put(out);
            }
        }
    }

    fn take(reader: &mut Reader<'_>) -> Result<FileRequest, DecodeError> {
        Ok(match u8::take(reader)? {
            1 => FileRequest::List(Laggard {
                member_id: reader.required("member_id")?,
                applied: [u64::take(reader)?, u64::take(reader)?, u64::take(reader)?],
                removed_through: reader.required("removed_through")?,
                is_accepted: reader.required("is_accepted")?,
            }),
            2 => FileRequest::Read(reader.required("file")?, reader.required("at")?),
            3 => FileRequest::Check(reader.required("segment")?),
            _ => return Err(DecodeError::new("is an unknown request for files")),
        })
    }
}

impl Field for Offer {
    fn put(&self, out: &mut Vec<u8>) {
        matches!(self, Offer::Files(_)).put(out);
        match self {
            Offer::Files(list) => list.put(out),
            Offer::Preparing(progress) => progress.put(out),
        }
    }

    fn take(reader: &mut Reader<'_>) -> Result<Offer, DecodeError> {
        Ok(match bool::take(reader)? {
            true => Offer::Files(reader.required("files")?),
            false => Offer::Preparing(reader.required("progress")?),
        })
    }
}

impl Field for FilePart {
    fn put(&self, out: &mut Vec<u8>) {
        put_bytes(out, &self.0);
    }

    fn take(reader: &mut Reader<'_>) -> Result<FilePart, DecodeError> {
        Ok(FilePart(reader.take_bytes()?.to_vec()))
    }
}
