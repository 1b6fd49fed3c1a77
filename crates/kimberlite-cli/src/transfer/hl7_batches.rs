//! Checks the counts in the trailers of HL7 batches and files, which reveal lost messages.

use super::line_list::LineList;

/// Counts messages and batches. The standard makes every header, trailer and count optional.
#[derive(Debug)]
pub(super) struct BatchCounter {
    /// The messages of the current batch; `None` if reading started within it.
    messages: Option<u64>,
    /// The batches of the current file, including an open one; `None` if reading started within it.
    batches: Option<u64>,
    is_batch_open: bool,
    /// The line of the current batch's header.
    header_line: Option<u64>,
    /// The headers of batches that have no trailer.
    pub(super) unclosed: LineList,
}

impl Default for BatchCounter {
    fn default() -> BatchCounter {
        BatchCounter {
            messages: Some(0),
            batches: Some(0),
            is_batch_open: false,
            header_line: None,
            unclosed: LineList::default(),
        }
    }
}

impl BatchCounter {
    /// Forgets the counts, because an unknown part of the input is skipped.
    pub(super) fn resume(&mut self) {
        (self.messages, self.batches) = (None, None);
    }

    pub(super) fn add_message(&mut self) {
        self.open_batch();
        self.messages = self.messages.map(|count| count + 1);
    }

    /// Handles an FHS, BHS, BTS or FTS segment.
    pub(super) fn add_envelope(&mut self, segment: &[u8], line: u64) -> Result<(), String> {
        if segment.starts_with(b"BTS") {
            self.open_batch();
            self.header_line = None;
            check_count(segment, self.messages, "BTS-1", "messages in the batch")?;
        }
        self.close_batch();
        if segment.starts_with(b"BHS") {
            self.open_batch();
            self.header_line = Some(line);
        } else if segment.starts_with(b"FTS") {
            check_count(segment, self.batches, "FTS-1", "batches in the file")?;
        }
        if segment.starts_with(b"F") {
            self.batches = Some(0);
        }
        Ok(())
    }

    pub(super) fn close_batch(&mut self) {
        if let Some(line) = self.header_line.take() {
            self.unclosed.push(line);
        }
        (self.messages, self.is_batch_open) = (Some(0), false);
    }

    fn open_batch(&mut self) {
        if !std::mem::replace(&mut self.is_batch_open, true) {
            self.batches = self.batches.map(|count| count + 1);
        }
    }
}

fn check_count(trailer: &[u8], found: Option<u64>, field: &str, what: &str) -> Result<(), String> {
    let declared = || {
        let (separator, fields) = trailer.get(3..)?.split_first()?;
        let count = fields.split(|byte| byte == separator).next()?;
        std::str::from_utf8(count).ok()?.trim().parse::<u64>().ok()
    };
    match (declared(), found) {
        (Some(declared), Some(found)) if declared != found => {
            Err(format!("{field} is {declared}, but the number of {what} is {found}"))
        }
        _ => Ok(()),
    }
}
