use catga_vocabulary::Offset;

/// The engine's decision on an effect, the same on every node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The effect is recorded, also if its answer is a rejection.
    Counted {
        /// Its offset.
        offset: Offset,
    },
    /// The command is already recorded; its caller gets that answer.
    Duplicate {
        /// The offset of the recorded effect.
        of: Offset,
    },
    /// A condition does not hold. The effect is not recorded, so the command can run again under its id.
    Conflict {
        /// The index of the first condition that does not hold.
        condition: u32,
        /// The offset of the conflicting effect; zero if the stream or record does not exist.
        at: Offset,
    },
    /// The effect is invalid and not recorded.
    Invalid(InvalidEffect),
}

/// Why an effect is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InvalidEffect {
    /// The session or the id is no longer remembered, so it is unknown whether the command is recorded.
    Expired,
    /// The id or the key is recorded with another payload.
    PayloadMismatch,
    /// The directive needs a newer engine version than its entry has.
    EngineVersion,
}

/// What the engine knows about a command at its current offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lookup {
    /// The command is not recorded.
    New,
    /// The command is recorded.
    Known {
        /// The offset of its effect.
        offset: Offset,
    },
    /// The command is recorded with another payload.
    PayloadMismatch,
    /// The id is no longer remembered.
    Expired,
}

/// The result of applying an entry. Reuse it to avoid allocations.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Applied {
    /// The verdict on each effect of the entry, in order.
    pub verdicts: Vec<Verdict>,
    /// The stream versions of all recorded events, in order.
    pub versions: Vec<u64>,
    /// For each of these events, the offset of the previous event in its stream; zero for the first.
    pub previous: Vec<Offset>,
}

impl Applied {
    /// Clears the result and keeps its memory.
    pub fn clear(&mut self) {
        self.verdicts.clear();
        self.versions.clear();
        self.previous.clear();
    }
}
