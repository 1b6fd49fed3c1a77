//! A list that grows at its end without moving its elements, so that the committer spends the same
//! time on each new element however long the list is.

const CHUNK_LEN: usize = 1024;

/// A list in chunks of 1,024 elements. Only the last chunk is reallocated as it grows.
#[derive(Debug)]
pub(crate) struct ChunkedList<T> {
    chunks: Vec<Vec<T>>,
    len: usize,
}

impl<T: Copy> ChunkedList<T> {
    pub(crate) const fn new() -> ChunkedList<T> {
        ChunkedList { chunks: Vec::new(), len: 0 }
    }

    #[inline]
    pub(crate) fn push(&mut self, element: T) {
        match self.chunks.last_mut() {
            Some(chunk) if chunk.len() < CHUNK_LEN => chunk.push(element),
            Some(_) => self.chunks.push(vec![element]),
            None => self.chunks = vec![vec![element]],
        }
        self.len += 1;
    }

    #[inline]
    pub(crate) fn get(&self, at: usize) -> Option<T> {
        self.chunks.get(at / CHUNK_LEN)?.get(at % CHUNK_LEN).copied()
    }

    pub(crate) fn last(&self) -> Option<T> {
        self.chunks.last()?.last().copied()
    }

    /// How many elements fulfil a condition, which holds for the first ones and for none after
    /// them.
    pub(crate) fn partition_point(&self, mut holds: impl FnMut(&T) -> bool) -> usize {
        let full = self.chunks.partition_point(|chunk| chunk.last().is_some_and(&mut holds));
        let within = self.chunks.get(full).map_or(0, |chunk| chunk.partition_point(holds));
        // If the condition holds for all elements, the last chunk may be shorter than the others.
        (full * CHUNK_LEN + within).min(self.len)
    }

    /// The elements from `start` on.
    pub(crate) fn iter_from(&self, start: usize) -> impl Iterator<Item = T> + '_ {
        let chunks = self.chunks.get(start / CHUNK_LEN..).unwrap_or_default();
        chunks.iter().flatten().skip(start % CHUNK_LEN).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Access and search give the same as those of a plain vector, across chunks.
    #[test]
    fn grows_and_searches_like_a_vector() {
        for len in [0, 1, CHUNK_LEN - 1, CHUNK_LEN, CHUNK_LEN + 1, 3 * CHUNK_LEN] {
            let mut list = ChunkedList::new();
            let plain: Vec<usize> = (0..len).map(|i| i / 3).collect();
            plain.iter().for_each(|element| list.push(*element));
            assert_eq!(list.len, len);
            assert_eq!(list.last(), plain.last().copied());
            assert_eq!(list.get(len), None);
            for bound in [0, 1, len / 6, len / 3, len] {
                let expected = plain.partition_point(|element| *element < bound);
                assert_eq!(list.partition_point(|element| *element < bound), expected);
            }
            for start in [0, len / 2, len] {
                assert!(list.iter_from(start).eq(plain[start..].iter().copied()));
            }
        }
    }
}
