use catga_core::{Offset, SqlValue, Statement};
use prost::Message;
use xxhash_rust::xxh3::xxh3_64_with_seed as hash;

/// A digest of the statements that a table has stored. Their order does not count, since a fold may iterate over a
/// `HashSet`. It must never change between releases.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct StatementDigest {
    /// It covers the events after this offset.
    #[prost(uint64, tag = "1")]
    pub(crate) after: u64,
    /// The sum of the hashes of the statements.
    #[prost(fixed64, tag = "2")]
    pub(crate) statements: u64,
    /// The sum of the hashes of the places of their events.
    #[prost(fixed64, tag = "3")]
    pub(crate) places: u64,
}

impl StatementDigest {
    pub(crate) fn empty(after: Offset) -> Self {
        Self { after: after.0, statements: 0, places: 0 }
    }

    /// The digest of these statements and of the `later` ones.
    pub(super) fn join(self, later: Self) -> Self {
        let statements = self.statements.wrapping_add(later.statements);
        Self { statements, places: self.places.wrapping_add(later.places), ..self }
    }

    /// Adds a `statement` of the event at this offset and index.
    pub(crate) fn add(&mut self, (offset, index): (Offset, u32), statement: &Statement) {
        if offset.0 > self.after {
            let place = hash(&offset.0.to_le_bytes(), index.into());
            let sql = hash(statement.sql.as_bytes(), place);
            let whole = statement.values.iter().fold(sql, hash_value);
            self.statements = self.statements.wrapping_add(whole);
            self.places = self.places.wrapping_add(place);
        }
    }
}

fn hash_value(seed: u64, value: &SqlValue) -> u64 {
    match value {
        SqlValue::Null => hash(&[], seed),
        SqlValue::Bool(value) => hash(&[u8::from(*value)], seed ^ 1),
        SqlValue::Integer(value) => hash(&value.to_le_bytes(), seed ^ 2),
        // The bits of `NaN` depend on the machine.
        SqlValue::Real(value) if !value.is_nan() => hash(&value.to_le_bytes(), seed ^ 3),
        SqlValue::Text(value) => hash(value.as_bytes(), seed ^ 4),
        SqlValue::Blob(value) => hash(value, seed ^ 5),
        SqlValue::Uuid(value) => hash(value.as_bytes(), seed ^ 6),
        other => hash(other.to_string().as_bytes(), seed ^ 7),
    }
}
