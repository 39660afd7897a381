use bytes::{Buf, Bytes};
use catga_engine::RecordWrite;
use catga_vocabulary::{Offset, StreamName};

/// The first event of a stream that is kept. The events before it are forgotten.
///
/// The mark is a record. From the effect that writes it on, no read of a [`Journal`](crate::Journal) returns the
/// forgotten events. Never lower or delete a mark: a [compaction](crate::Journal::plan_compaction) may have removed
/// the events.
///
/// ```
/// use catga_vocabulary::{Offset, StreamName};
/// use catga_journal::KeptFrom;
///
/// let kept = KeptFrom { version: 7, offset: Offset(812) };
/// let write = kept.write(&StreamName::from_stored("order/17"));
/// assert_eq!(write.key.as_str(), "catga.forgotten/order/17");
/// assert_eq!(write.value.and_then(|value| KeptFrom::decode(&value)), Some(kept));
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeptFrom {
    /// The version of the event.
    pub version: u64,
    /// The offset of its effect.
    pub offset: Offset,
}

impl KeptFrom {
    /// The key prefix of all marks.
    pub const PREFIX: &str = "catga.forgotten/";

    /// The key of the mark of `stream`.
    pub fn key(stream: &StreamName) -> StreamName {
        StreamName::from_stored([Self::PREFIX, stream.as_str()].concat())
    }

    /// The write that forgets the events of `stream` before this one.
    pub fn write(self, stream: &StreamName) -> RecordWrite {
        let value = [self.version.to_le_bytes(), self.offset.0.to_le_bytes()].concat();
        RecordWrite { key: Self::key(stream), value: Some(Bytes::from(value)) }
    }

    /// Decodes the value of a mark: the version and the offset, 64-bit little-endian. None for any other value.
    pub fn decode(mut value: &[u8]) -> Option<Self> {
        let version = value.try_get_u64_le().ok()?;
        let offset = value.try_get_u64_le().ok()?;
        value.is_empty().then_some(Self { version, offset: Offset(offset) })
    }

    /// The name of the stream and its mark, if the record `key` is a mark.
    pub(crate) fn of_record<'a>(key: &'a StreamName, value: &[u8]) -> Option<(&'a str, Self)> {
        Some((key.as_str().strip_prefix(Self::PREFIX)?, Self::decode(value)?))
    }
}
