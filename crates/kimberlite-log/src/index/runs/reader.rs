//! Reads the pages of a run, from the cache or from its file, and finds keys in them.

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use crate::disk::DiskFile;
use crate::errors::is_temporary;
use crate::format::block_location::BlockLocation;
use crate::format::footer::PartRef;
use crate::format::run::{HEADER_BYTES, KEY_END, PAGES_PER_DIRECTORY, PageEntry, file_of};
use crate::format::run_key::RunKey;
use crate::format::run_page::{Postings, RunPosting, decompress_copies, keys_in};
use crate::index::footer_cache::{CachedPart, FooterPart, RUNS};
use crate::index::rebuild::{IndexResult, Unreadable};
use crate::index::run_set::{Run, RunRoot};
use crate::index::segment_index::{IndexPart, SegmentIndex};

/// A page, and its number within the run.
#[derive(Clone, Copy)]
pub(crate) struct PageAt {
    pub(super) number: usize,
    pub(crate) entry: PageEntry,
}

#[derive(Clone, Copy)]
pub(crate) struct RunReader<'a> {
    pub(crate) index: &'a SegmentIndex,
    pub(crate) run: &'a Run,
}

impl IndexPart {
    pub(crate) fn reader<'a>(&'a self, index: &'a SegmentIndex) -> Option<RunReader<'a>> {
        if let IndexPart::Run(run) = self { Some(RunReader { index, run }) } else { None }
    }
}

impl<'a> RunReader<'a> {
    fn damaged(self) -> Unreadable {
        Unreadable::Run(self.run.serial)
    }

    /// The file with a position of the run, and the position in that file.
    fn file(self, at: u64) -> std::io::Result<(Arc<dyn DiskFile>, u64)> {
        let (number, at) = file_of(at);
        Ok((self.index.files.run(self.run.id, number)?, at))
    }

    fn fill(self, at: u64, bytes: &mut [u8]) -> IndexResult<()> {
        match self.file(at).and_then(|(file, at)| file.read_at(at, bytes)) {
            Ok(count) if count == bytes.len() => Ok(()),
            Err(error) if is_temporary(&error) => Err(error.into()),
            _ => Err(self.damaged()),
        }
    }

    /// Reads and validates a part, without the cache.
    pub(super) fn read(self, part: PartRef) -> IndexResult<Vec<u8>> {
        let mut bytes = vec![0; part.len as usize];
        self.fill(part.at, &mut bytes)?;
        if crc32c::crc32c(&bytes) == part.crc { Ok(bytes) } else { Err(self.damaged()) }
    }

    /// The copies of a page.
    pub(crate) fn copies(self, page: &[u8]) -> IndexResult<Vec<u8>> {
        let decoder = &self.index.files.packing().decoder;
        decoder.decompress(|zstd| decompress_copies(page, zstd))?.ok_or(self.damaged())
    }

    /// The copy of a posting. The first one that a page is asked for fills `copies`.
    pub(super) fn copy_of<'c>(
        self,
        posting: &RunPosting,
        page: &[u8],
        copies: &'c mut Vec<u8>,
    ) -> IndexResult<&'c [u8]> {
        if posting.copy.is_empty() {
            return Ok(&[]);
        } else if copies.is_empty() {
            *copies = self.copies(page)?;
        }
        copies.get(posting.copy.clone()).ok_or(self.damaged())
    }

    pub(super) fn header(self) -> IndexResult<[u8; HEADER_BYTES]> {
        let mut header = [0; HEADER_BYTES];
        self.fill(0, &mut header).map(|()| header)
    }

    pub(super) fn root(self) -> IndexResult<&'a RunRoot> {
        if let Some(root) = self.run.root.get() {
            return Ok(root);
        }
        let header = self.header()?;
        let part = self.index.run_source(self.run.id).and_then(|source| source.root_in(&header));
        let part = part.ok_or(self.damaged())?;
        let directories = PageEntry::decode_all(&self.read(part)?);
        directories.is_sorted_by_key(|entry| entry.last).then_some(()).ok_or(self.damaged())?;
        Ok(self.run.root.get_or_init(|| RunRoot::new(directories)))
    }

    /// The entries of a directory, without the cache; `None` after the last one. A directory that
    /// is out of order would lead searches past their keys, so it counts as damaged.
    pub(super) fn read_directory(self, number: usize) -> IndexResult<Option<Vec<PageEntry>>> {
        let directories = &self.root()?.directories;
        let Some(entry) = directories.get(number) else { return Ok(None) };
        let pages = PageEntry::decode_all(&self.read(entry.part)?);
        let is_valid = (1..=PAGES_PER_DIRECTORY).contains(&pages.len())
            && pages[pages.len() - 1].last == entry.last
            && directories[..number].last().into_iter().chain(&pages).is_sorted_by_key(|e| e.last);
        if is_valid { Ok(Some(pages)) } else { Err(self.damaged()) }
    }

    fn cache_key(self, part: PartRef) -> FooterPart {
        FooterPart::RunPart(self.run.serial, part.at)
    }

    fn directory(self, number: usize, part: PartRef) -> IndexResult<Arc<Vec<PageEntry>>> {
        let (cache, key) = (&self.index.cache, self.cache_key(part));
        if let Some(CachedPart::Directory(entries)) = cache.get(RUNS, key) {
            return Ok(entries);
        }
        let entries = Arc::new(self.read_directory(number)?.unwrap_or_default());
        cache.insert(RUNS, key, CachedPart::Directory(entries.clone()));
        Ok(entries)
    }

    pub(crate) fn page(self, PageAt { entry, .. }: PageAt) -> IndexResult<Arc<Vec<u8>>> {
        let (cache, key) = (&self.index.cache, self.cache_key(entry.part));
        if let Some(CachedPart::Page(page)) = cache.page(key) {
            return Ok(page);
        }
        let page = Arc::new(self.read(entry.part)?);
        cache.offer_page(key, CachedPart::Page(page.clone()));
        Ok(page)
    }

    /// `None` after the last page.
    pub(crate) fn page_at(self, number: usize) -> IndexResult<Option<PageAt>> {
        let RunRoot { directories, first_pages, .. } = self.root()?;
        let outer = first_pages.partition_point(|first| *first <= number) - 1;
        let Some(directory) = directories.get(outer) else { return Ok(None) };
        let entry =
            self.directory(outer, directory.part)?.get(number - first_pages[outer]).copied();
        Ok(entry.map(|entry| PageAt { number, entry }))
    }

    /// The page with a key's first posting that ends after an offset, or else with its last one. If
    /// the run lacks the key, it is the page with the next key, or `None`.
    pub(crate) fn seek(self, key: RunKey, offset: u64) -> IndexResult<Option<PageAt>> {
        let Some((number, directory)) = seek_in(&self.root()?.directories, key, offset) else {
            return Ok(None);
        };
        let found = seek_in(&self.directory(number, directory.part)?, key, offset);
        let (at, entry) = found.ok_or(self.damaged())?;
        Ok(Some(PageAt { number: self.root()?.first_pages[number] + at, entry }))
    }

    /// Passes a key's postings that overlap `offsets` to `take`, until it returns `false`.
    pub(crate) fn visit(
        self,
        key: RunKey,
        (offsets, backwards): (&Range<u64>, bool),
        take: &mut dyn FnMut(BlockLocation) -> bool,
    ) -> IndexResult<()> {
        let mut next = self.seek(key, if backwards { offsets.end - 1 } else { offsets.start })?;
        while let Some(at) = next {
            let page = self.page(at)?;
            let postings = postings_in(&page, key).into_iter().flatten();
            let mut wanted = postings
                .skip_while(|posting| posting.end_offset() <= offsets.start)
                .take_while(|posting| posting.first_offset < offsets.end);
            next = if backwards {
                let wants_more = Vec::from_iter(wanted).into_iter().rev().all(&mut *take);
                let before = at.number.checked_sub(1).filter(|_| wants_more);
                let before = before.map(|number| self.page_at(number)).transpose()?.flatten();
                before.filter(|at| at.entry.continues(key) && at.entry.last.1 > offsets.start)
            } else {
                let has_more = at.entry.continues(key) && at.entry.last.1 < offsets.end;
                if wanted.all(&mut *take) && has_more { self.page_at(at.number + 1)? } else { None }
            };
        }
        Ok(())
    }

    /// Passes the postings of each key in a range to `take`. A key with several pages is passed
    /// repeatedly, but with `keys_only`, most of its pages are skipped.
    pub(crate) fn visit_keys(
        self,
        keys: RangeInclusive<RunKey>,
        keys_only: bool,
        take: &mut dyn FnMut(Postings<'_>),
    ) -> IndexResult<()> {
        let mut next = self.seek(*keys.start(), 0)?;
        while let Some(at) = next {
            let (page, (last_key, _)) = (self.page(at)?, at.entry.last);
            keys_in(&page, *keys.start()).take_while(|p| p.key <= *keys.end()).for_each(&mut *take);
            next = match at.entry.continues(last_key) {
                _ if at.entry.last >= (*keys.end(), KEY_END) => None,
                true if keys_only => self.seek(last_key, KEY_END)?,
                _ => self.page_at(at.number + 1)?,
            };
        }
        Ok(())
    }

    /// The fields that the run has keys of, each with whether it has those of all its segments.
    pub(super) fn fields(self) -> IndexResult<&'a [(u64, bool)]> {
        if let Some(fields) = self.run.fields.get() {
            return Ok(fields);
        }
        let mut counts = BTreeMap::<u64, usize>::new();
        let keys = RunKey::of_coverage(0)..=RunKey::of_coverage(u64::MAX);
        self.visit_keys(keys, false, &mut |postings| {
            let id = postings.key.minor;
            *counts.entry(id).or_default() += postings.count();
        })?;
        let segments = self.run.id.segments().count();
        let fields = counts.into_iter().map(|(id, count)| (id, count == segments));
        Ok(self.run.fields.get_or_init(|| fields.collect()))
    }

    /// The position of the compaction pass whose result it describes, for each segment that has had
    /// one.
    pub(crate) fn compactions(self) -> IndexResult<BTreeMap<u64, u64>> {
        let mut passes = BTreeMap::new();
        let keys = RunKey::of_compaction(0)..=RunKey::of_compaction(u64::MAX);
        self.visit_keys(keys, false, &mut |postings| {
            passes.extend(postings.map(|posting| (posting.segment.into(), posting.first_offset)));
        })?;
        Ok(passes)
    }

    pub(crate) fn has_field(self, id: u64) -> IndexResult<bool> {
        Ok(self.fields()?.binary_search(&(id, true)).is_ok())
    }

    /// A stream's last block that fulfils a condition, which must hold for a prefix of the stream.
    pub(crate) fn last_where(
        self,
        stream_id: u64,
        holds: &dyn Fn(&BlockLocation) -> bool,
    ) -> IndexResult<Option<BlockLocation>> {
        let key = RunKey::of_stream(stream_id);
        let last_in = |at: PageAt| -> IndexResult<_> {
            Ok(postings_in(&self.page(at)?, key).into_iter().flatten().take_while(holds).last())
        };
        let Some(first) = self.seek(key, 0)? else { return Ok(None) };
        let Some(mut found) = last_in(first)? else { return Ok(None) };
        let last = self.seek(key, KEY_END)?.ok_or(self.damaged())?;
        // Most searches want a stream's newest block in the run, so the last page comes first.
        let (mut pages, mut number) = (first.number + 1..last.number + 1, last.number);
        while !pages.is_empty() {
            match last_in(self.page_at(number)?.ok_or(self.damaged())?)? {
                Some(block) => (found, pages.start) = (block, number + 1),
                None => pages.end = number,
            }
            number = pages.start.midpoint(pages.end);
        }
        Ok(Some(found))
    }

    /// The total length of a stream's events in the run's blocks that begin before an offset.
    pub(crate) fn data_bytes_before(self, stream_id: u64, offset: u64) -> IndexResult<u64> {
        let key = RunKey::of_stream(stream_id);
        let Some(at) = self.seek(key, offset)? else { return Ok(0) };
        Ok(postings_in(&self.page(at)?, key).map_or(0, |blocks| {
            let earlier = blocks.data_bytes_before;
            let before = blocks.take_while(|block| block.first_offset < offset);
            earlier + before.map(|block| block.data_bytes()).sum::<u64>()
        }))
    }

    fn prefetch(self, part: PartRef) {
        if self.index.cache.page(self.cache_key(part)).is_none()
            && let Ok((file, at)) = self.file(part.at)
        {
            file.prefetch(at..at + u64::from(part.len));
        }
    }
}

/// Starts the reads that seeking these keys and offsets needs: all directories, and then all pages.
/// The lookups report any failure.
pub(crate) fn prefetch_pages(targets: &[(RunReader<'_>, RunKey, u64)]) {
    for &(reader, key, offset) in targets {
        let directory = reader.root().ok().and_then(|root| seek_in(&root.directories, key, offset));
        directory.into_iter().for_each(|(_, entry)| reader.prefetch(entry.part));
    }
    for &(reader, key, offset) in targets {
        let page = reader.seek(key, offset).ok().flatten();
        page.into_iter().for_each(|page| reader.prefetch(page.entry.part));
    }
}

fn seek_in(entries: &[PageEntry], key: RunKey, offset: u64) -> Option<(usize, PageEntry)> {
    let is_before = |entry: &&PageEntry| entry.last <= (key, offset.min(KEY_END - 1));
    // The entries are rarely in the processor's cache. Unlike a binary search, this loads several
    // at once.
    let (mut at, mut len) = (0, entries.len());
    while len > 0 {
        let step = len.div_ceil(8);
        let probes = entries[at + step - 1..at + len].iter().step_by(step);
        let skipped = probes.filter(is_before).count() * step;
        (at, len) = (at + skipped, (len - skipped).min(step - 1));
    }
    Some((at, *entries.get(at)?))
}

pub(crate) fn postings_in(page: &[u8], key: RunKey) -> Option<Postings<'_>> {
    keys_in(page, key).next().filter(|postings| postings.key == key)
}
