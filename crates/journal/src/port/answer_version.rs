use catga_engine::RecordWrite;
use catga_vocabulary::StreamName;

const CATEGORY: &str = "catga.answer";

/// The versions of the command that an answer belongs to.
///
/// An effect carries them as the deletion of a record that never exists, whose key has the numbers. A new field would
/// need a new engine version: each node encodes the effects of its history again, and the histories of all nodes must be
/// equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AnswerVersion {
    /// The version that the handler had.
    pub handler: u32,
    /// The first version with the same schema of the reply; zero if that has never changed.
    pub reply_since: u32,
    /// The version that the caller sent; zero if its build sends none.
    pub caller: u32,
}

impl AnswerVersion {
    /// The write that an effect needs to carry these versions. It must be its last one.
    pub fn to_write(self) -> RecordWrite {
        let numbers = (self.handler, self.reply_since, self.caller);
        RecordWrite { key: StreamName::new(CATEGORY, &numbers), value: None }
    }

    /// The versions among the writes of an effect, if it has them.
    pub fn of(writes: &[RecordWrite]) -> Option<Self> {
        let numbers = writes.last()?.key.as_str().strip_prefix(CATEGORY)?.strip_prefix('/')?;
        let mut numbers = numbers.split('/').map(|number| number.parse().ok());
        let mut next = || numbers.next().flatten();
        Some(Self { handler: next()?, reply_since: next()?, caller: next()? })
    }
}
