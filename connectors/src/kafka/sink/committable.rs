//! Format of the sink's output in a checkpoint. It contains the records, so that any process can send them at any
//! later time, and the numbers that tell whether they were sent already.
//!
//! ```text
//! magic and version    4 bytes
//! slot                 4 bytes
//! checkpoint, owner, records, checksum of all that follows: 8 bytes each
//! version 2 only: number of segments, 4 bytes; length and checksum of each segment, 8 bytes each
//! records
//! ```
//!
//! Small output is part of the committable. Larger output was spilled in segments, which are files of the
//! checkpoint. Their names follow from the numbers in the committable.

use tidegate_engine::checkpoint::Checksum;
use tidegate_engine::error::{Error, Result};

/// An attempt of a job, with a unique number. The progress topic has it since the attempt took the sink over.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Owner(pub(crate) u64);

/// Magic number and version of a committable without segments.
const MAGIC: &[u8; 4] = b"TGK\x01";

/// Magic number and version of a committable with segments.
const WITH_SEGMENTS: &[u8; 4] = b"TGK\x02";

/// Length of the header in bytes.
pub(crate) const HEADER: usize = 4 + 4 + 8 + 8 + 8 + 8;

/// Output in a separate file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Segment {
    pub(crate) length: u64,
    pub(crate) checksum: Checksum,
}

impl Segment {
    /// Describes a segment with these bytes.
    pub(crate) fn of(bytes: &[u8]) -> Self {
        Segment { length: bytes.len() as u64, checksum: Checksum::of(bytes) }
    }
}

/// Reads segments: from this machine if the process has written them, or from a checkpoint.
pub(crate) trait Segments {
    /// Returns the content of a segment. It may reuse `spare`, which saves a fault for each page of memory.
    fn read(&self, name: &str, spare: Vec<u8>) -> Result<Vec<u8>>;
}

/// Output of one subtask between two checkpoints.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Committable {
    /// The subtask whose transactional id is used to send it.
    pub(crate) slot: u32,
    /// The checkpoint that covers it.
    pub(crate) checkpoint: u64,
    /// The attempt that wrote it.
    pub(crate) owner: Owner,
    /// The number of records.
    pub(crate) records: u64,
    /// The spilled records, which come before those in `bytes`.
    segments: Vec<Segment>,
    /// The encoded committable. Its records start at `rest`.
    bytes: Vec<u8>,
    rest: usize,
}

/// The header of a committable.
#[derive(Clone, Copy, Debug)]
pub(crate) struct About {
    pub(crate) slot: u32,
    pub(crate) checkpoint: u64,
    pub(crate) owner: Owner,
    pub(crate) records: u64,
}

impl About {
    /// Returns the unique name of a segment.
    pub(crate) fn segment(&self, n: usize) -> String {
        let About { owner: Owner(owner), slot, checkpoint, .. } = self;
        format!("{owner:016x}-{slot}-{checkpoint}-{n}")
    }
}

impl Committable {
    /// Creates a buffer with room for the header. Records are appended to it.
    pub(crate) fn buffer() -> Vec<u8> {
        vec![0; HEADER]
    }

    /// Encodes a committable from a buffer with records and the segments that were spilled before them.
    pub(crate) fn close(mut buffer: Vec<u8>, about: About, segments: &[Segment]) -> Vec<u8> {
        let magic = match segments {
            [] => MAGIC,
            _ => WITH_SEGMENTS,
        };
        if !segments.is_empty() {
            let mut list = (segments.len() as u32).to_le_bytes().to_vec();
            for segment in segments {
                list.extend(segment.length.to_le_bytes());
                list.extend(segment.checksum.0.to_le_bytes());
            }
            // This moves only the records that were not spilled, which are few.
            buffer.splice(HEADER..HEADER, list);
        }

        let sum = Checksum::of(&buffer[HEADER..]).0;
        let numbers = [about.checkpoint, about.owner.0, about.records, sum];
        let header = magic
            .iter()
            .copied()
            .chain(about.slot.to_le_bytes())
            .chain(numbers.into_iter().flat_map(u64::to_le_bytes));
        buffer.iter_mut().zip(header).for_each(|(to, from)| *to = from);
        buffer
    }

    /// Appends a committable to a list of those that are committed together.
    pub(crate) fn append(bytes: &[u8], into: &mut Vec<u8>) {
        into.extend((bytes.len() as u64).to_le_bytes());
        into.extend_from_slice(bytes);
    }

    /// Decodes and verifies a list of committables.
    pub(crate) fn decode_all(mut bytes: &[u8]) -> Result<Vec<Self>> {
        let mut all = Vec::new();
        while let Some((length, rest)) = bytes.split_first_chunk::<8>() {
            let (encoded, rest) = usize::try_from(u64::from_le_bytes(*length))
                .ok()
                .and_then(|length| rest.split_at_checked(length))
                .ok_or_else(damaged)?;
            all.push(Committable::decode(encoded.to_vec())?);
            bytes = rest;
        }
        Ok(all)
    }

    /// Decodes and verifies a committable.
    pub(crate) fn decode(bytes: Vec<u8>) -> Result<Self> {
        let (magic, rest) = bytes.split_first_chunk::<4>().ok_or_else(damaged)?;
        let (slot, rest) = rest.split_first_chunk::<4>().ok_or_else(damaged)?;
        if magic != MAGIC && magic != WITH_SEGMENTS {
            return Err(Error::user(
                "could not read the output in the checkpoint: it is not for Kafka, or another version wrote it; \
                 restore it with the program that wrote it",
            ));
        }

        let mut numbers = [0; 4];
        let (header, mut records_from) = rest.split_at_checked(32).ok_or_else(damaged)?;
        for (number, bytes) in numbers.iter_mut().zip(header.as_chunks::<8>().0) {
            *number = u64::from_le_bytes(*bytes);
        }
        let [checkpoint, owner, records, sum] = numbers;
        if Checksum::of(records_from).0 != sum {
            return Err(damaged());
        }

        let mut segments = Vec::new();
        if magic == WITH_SEGMENTS {
            (segments, records_from) = decode_segments(records_from).ok_or_else(damaged)?;
        }

        Ok(Committable {
            slot: u32::from_le_bytes(*slot),
            checkpoint,
            owner: Owner(owner),
            records,
            segments,
            rest: bytes.len() - records_from.len(),
            bytes,
        })
    }

    fn about(&self) -> About {
        About {
            slot: self.slot,
            checkpoint: self.checkpoint,
            owner: self.owner,
            records: self.records,
        }
    }

    /// Returns the names of the segments.
    pub(crate) fn segments(&self) -> impl Iterator<Item = String> {
        let about = self.about();
        (0..self.segments.len()).map(move |n| about.segment(n))
    }

    /// Returns the size of all records in bytes, with the spilled ones.
    pub(crate) fn length(&self) -> u64 {
        let spilled: u64 = self.segments.iter().map(|segment| segment.length).sum();
        spilled + (self.bytes.len() - self.rest) as u64
    }

    /// Calls `each` with all records in their order, segment by segment: memory holds one segment at a time.
    pub(crate) fn for_each<E: From<Error>>(
        &self,
        segments: &dyn Segments,
        mut each: impl FnMut(&[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut bytes = Vec::new();
        for (segment, name) in self.segments.iter().zip(self.segments()) {
            bytes = segments.read(&name, bytes)?;
            if Segment::of(&bytes) != *segment {
                return Err(Error::user(format_args!(
                    "output for Kafka is damaged: '{name}' is not what was written"
                ))
                .into());
            }
            each(&bytes)?;
        }
        each(&self.bytes[self.rest..])
    }
}

#[cold]
fn damaged() -> Error {
    Error::user("output for Kafka in the checkpoint is damaged")
}

/// Decodes the list of segments. Returns it and the rest of the bytes.
fn decode_segments(bytes: &[u8]) -> Option<(Vec<Segment>, &[u8])> {
    let (count, rest) = bytes.split_first_chunk::<4>()?;
    let length = (u32::from_le_bytes(*count) as usize).checked_mul(16)?;
    let (all, rest) = rest.split_at_checked(length)?;

    let segments = all.as_chunks::<8>().0.chunks(2).map(|numbers| Segment {
        length: u64::from_le_bytes(numbers[0]),
        checksum: Checksum(u64::from_le_bytes(numbers[1])),
    });
    Some((segments.collect(), rest))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    const ABOUT: About = About { slot: 3, checkpoint: 70, owner: Owner(9), records: 2 };

    struct Memory(BTreeMap<String, Vec<u8>>);

    impl Segments for Memory {
        fn read(&self, name: &str, _: Vec<u8>) -> Result<Vec<u8>> {
            let found = self.0.get(name).cloned();
            found.ok_or_else(|| Error::user(format_args!("no '{name}'")))
        }
    }

    /// Returns a committable with two segments and some records of its own, and the content of the segments.
    fn spilled() -> (Vec<u8>, Memory) {
        let contents = [&b"first"[..], b"second"];
        let segments = contents.map(Segment::of);
        let names = (0..).map(|n| ABOUT.segment(n));
        let memory = Memory(names.zip(contents.map(<[u8]>::to_vec)).collect());
        let mut buffer = Committable::buffer();
        buffer.extend(b"rest");
        (Committable::close(buffer, ABOUT, &segments), memory)
    }

    fn read(bytes: Vec<u8>, memory: &Memory) -> Result<String> {
        let mut all = String::new();
        Committable::decode(bytes)?.for_each(memory, |records| {
            all += std::str::from_utf8(records).expect("text");
            Ok::<_, Error>(())
        })?;
        Ok(all)
    }

    #[test]
    fn committables_are_decoded_and_damage_is_detected() {
        let mut buffer = Committable::buffer();
        buffer.extend(b"records");
        let whole = Committable::close(buffer, ABOUT, &[]);
        let (with_segments, memory) = spilled();
        for (bytes, records) in [(whole, "records"), (with_segments, "firstsecondrest")] {
            let one = Committable::decode(bytes.clone()).unwrap();
            assert_eq!((one.slot, one.checkpoint), (3, 70));
            assert_eq!((one.owner, one.records), (Owner(9), 2));
            assert_eq!(one.length(), records.len() as u64);
            assert_eq!(read(bytes.clone(), &memory).unwrap(), records);
            for at in [0, HEADER - 1, HEADER + 2, bytes.len() - 1] {
                let mut bytes = bytes.clone();
                bytes[at] ^= 1;
                assert!(Committable::decode(bytes).is_err(), "byte {at}");
            }
            for length in 0..bytes.len() {
                assert!(Committable::decode(bytes[..length].to_vec()).is_err());
            }
        }
    }

    #[test]
    fn a_list_of_committables_keeps_its_order() {
        let (bytes, _) = spilled();
        let mut together = Vec::new();
        Committable::append(&bytes, &mut together);
        let later = About { checkpoint: 71, ..ABOUT };
        let later = Committable::close(Committable::buffer(), later, &[]);
        Committable::append(&later, &mut together);
        let all = Committable::decode_all(&together).unwrap();
        let checkpoints: Vec<_> = all.iter().map(|one| one.checkpoint).collect();
        assert_eq!(checkpoints, [70, 71]);
        assert!(Committable::decode_all(&together[..together.len() - 1]).is_err());
    }

    #[test]
    fn changed_and_missing_segments_are_errors() {
        let (bytes, mut memory) = spilled();
        let name = ABOUT.segment(1);
        memory.0.insert(name.clone(), b"other!".to_vec());
        let error = read(bytes.clone(), &memory).unwrap_err();
        assert!(error.message().contains(&name), "{error}");
        memory.0.remove(&name);
        assert!(read(bytes, &memory).is_err());
    }

    #[test]
    fn a_wrong_number_of_segments_is_an_error() {
        let mut buffer = Committable::buffer();
        buffer.extend(u32::MAX.to_le_bytes());
        let mut bytes = Committable::close(buffer, ABOUT, &[]);
        bytes[3] = 2;
        assert!(Committable::decode(bytes).is_err());
    }
}
