//! Remembers where a table may have dirty slots, so that a checkpoint costs what has changed and not what is cached.

const WORD_BITS: usize = u64::BITS as usize;

/// A bit for each bucket. Until [`DirtyBuckets::cover`], any bucket may be dirty.
#[derive(Default)]
pub(super) struct DirtyBuckets(Vec<u64>);

impl DirtyBuckets {
    /// Prepares for a search through so many buckets.
    pub fn cover(&mut self, buckets: usize) {
        let words = buckets.div_ceil(WORD_BITS);
        if self.0.len() != words {
            self.0 = vec![u64::MAX; words];
        }
    }

    #[inline]
    pub fn add(&mut self, bucket: usize) {
        if let Some(word) = self.0.get_mut(bucket / WORD_BITS) {
            *word |= 1 << (bucket % WORD_BITS);
        }
    }

    #[inline]
    pub fn remove(&mut self, bucket: usize) {
        self.0[bucket / WORD_BITS] &= !(1 << (bucket % WORD_BITS));
    }

    /// Returns the number of clean buckets from this one on, as far as one word tells.
    #[inline]
    pub fn clean_from(&self, bucket: usize) -> usize {
        let bit = bucket % WORD_BITS;
        let clean = (self.0[bucket / WORD_BITS] >> bit).trailing_zeros() as usize;
        clean.min(WORD_BITS - bit)
    }
}
