//! Computes a digest of the SQL statements that the folds of a table have made.
//!
//! The digest is stored with the table's rows, in its `Proof`. A new executable computes the digest again from the
//! history, and so finds out whether its folds make the same statements.

use catga_vocabulary::{Offset, SqlValue, Statement};
use prost::Message;
use xxhash_rust::xxh3::xxh3_64_with_seed as hash;

/// A digest of the statements that a table has stored. It is a stored format, so no release may compute it differently.
///
/// The digest consists of sums, so it ignores the order of the statements. That order may vary, since a fold may
/// iterate over a `HashSet`.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct StatementDigest {
    /// The digest covers the events after this offset.
    #[prost(uint64, tag = "1")]
    pub(crate) after: u64,
    /// The sum of the statements' hashes. Each hash covers the SQL text, the bound values, and the *place* (offset and
    /// index) of the event that produced the statement.
    #[prost(fixed64, tag = "2")]
    pub(crate) statements: u64,
    /// The same kind of sum, but each hash covers only the place. If two digests agree here, the same events have made
    /// the same number of statements.
    #[prost(fixed64, tag = "3")]
    pub(crate) places: u64,
}

impl StatementDigest {
    pub(crate) fn empty(after: Offset) -> Self {
        Self { after: after.0, statements: 0, places: 0 }
    }

    /// Combines this digest with that of the `later` statements.
    pub(super) fn join(self, later: Self) -> Self {
        Self {
            after: self.after,
            statements: self.statements.wrapping_add(later.statements),
            places: self.places.wrapping_add(later.places),
        }
    }

    /// Adds a `statement` of the event at `offset` and `index`, if the digest covers that offset.
    pub(crate) fn add(&mut self, offset: Offset, index: u32, statement: &Statement) {
        if offset.0 > self.after {
            // Each hash is the seed of the next one.
            let place_hash = hash(&offset.0.to_le_bytes(), index.into());
            let sql_hash = hash(statement.sql.as_bytes(), place_hash);
            let statement_hash = statement.values.iter().fold(sql_hash, hash_value);

            self.statements = self.statements.wrapping_add(statement_hash);
            self.places = self.places.wrapping_add(place_hash);
        }
    }
}

/// Hashes one value of a statement. Each type changes the seed, so that a text differs from a blob with the same bytes.
fn hash_value(seed: u64, value: &SqlValue) -> u64 {
    match value {
        SqlValue::Null => hash(&[], seed),
        SqlValue::Bool(value) => hash(&[u8::from(*value)], seed ^ 1),
        SqlValue::Integer(value) => hash(&value.to_le_bytes(), seed ^ 2),
        // The bits of `NaN` depend on the machine, so the last arm hashes it as text.
        SqlValue::Real(value) if !value.is_nan() => hash(&value.to_le_bytes(), seed ^ 3),
        SqlValue::Text(value) => hash(value.as_bytes(), seed ^ 4),
        SqlValue::Blob(value) => hash(value, seed ^ 5),
        SqlValue::Uuid(value) => hash(value.as_bytes(), seed ^ 6),
        other => hash(other.to_string().as_bytes(), seed ^ 7),
    }
}
