use catga_engine::RecordWrite;
use catga_vocabulary::StreamName;

const PREFIX: &str = "catga.annotation/";

/// A text that the history keeps with the answer of an effect.
///
/// An effect carries it as the deletion of a record that never exists, like an [`AnswerVersion`](crate::AnswerVersion).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Annotation(pub String);

impl Annotation {
    /// The most bytes of the text.
    pub const BYTES_MAX: usize = 480;

    /// The write that an effect needs to carry it.
    pub fn to_write(&self) -> RecordWrite {
        RecordWrite { key: StreamName::from_stored([PREFIX, &self.0].concat()), value: None }
    }

    /// The annotation among the writes of an effect, if it has one.
    pub fn of(writes: &[RecordWrite]) -> Option<Self> {
        let text = writes.iter().find_map(|write| write.key.as_str().strip_prefix(PREFIX))?;
        Some(Self(text.to_owned()))
    }
}
