//! Refuses SQL of a table that produces different rows each time it runs, such as a statement with `now()` or
//! `random()`.
//!
//! The rows of such a table would differ between nodes and after a rebuild. The schema, and the statements that are
//! known without running a fold, fail the start. Any other statement fails its event when a fold returns it.

use std::collections::BTreeMap;

use catga_vocabulary::{payload_hash, varying_sql};
use parking_lot::Mutex;

use super::connection_use::{ConnectionUse, KnownValues, unknown_read_in_schema};

/// Checks the SQL of one table, and remembers the results.
pub(super) struct VaryingSql {
    schema: &'static str,
    /// The statements that are known before any fold has run.
    statements: &'static [&'static str],
    /// The option `accept` of the table's attribute. It has the ids of the SQL texts that the program allows to vary.
    accept: &'static str,
    /// The SQL texts that have passed, so that each is parsed only once. A text is a constant, so the key is simply
    /// its address and its length.
    passed: Mutex<BTreeMap<(usize, usize), ConnectionUse>>,
}

impl VaryingSql {
    pub(super) fn new(
        schema: &'static str,
        statements: &'static [&'static str],
        accept: &'static str,
    ) -> Self {
        Self { schema, statements, accept, passed: Mutex::default() }
    }

    /// Checks the schema, and the statements that are known before any fold has run.
    pub(super) fn check_declared(&self) -> Result<(), String> {
        for sql in [self.schema].iter().chain(self.statements) {
            self.check_text(sql)?;
        }
        unknown_read_in_schema(self.schema).map_or(Ok(()), |word| self.refuse(self.schema, word))
    }

    /// Checks the statements of one event. They must be in their order, since a statement may read a value that an
    /// earlier one has left in the connection.
    pub(super) fn check(&self, texts: impl Iterator<Item = &'static str>) -> Result<(), String> {
        let mut known = KnownValues::default();
        for sql in texts {
            if let Some(word) = known.check_next(self.check_text(sql)?) {
                self.refuse(sql, word)?;
            }
        }
        Ok(())
    }

    /// Searches `sql` for varying functions, unless it has passed before. Returns how it uses its connection.
    fn check_text(&self, sql: &'static str) -> Result<ConnectionUse, String> {
        let key = (sql.as_ptr().addr(), sql.len());
        let mut passed = self.passed.lock();
        if let Some(connection_use) = passed.get(&key) {
            return Ok(*connection_use);
        }

        if let Some(word) = varying_sql(self.schema, sql) {
            self.refuse(sql, &word)?;
        }
        Ok(*passed.entry(key).or_insert_with(|| ConnectionUse::of(self.schema, sql)))
    }

    /// Fails because of the function or keyword `word` in `sql`, unless the program accepts that SQL.
    fn refuse(&self, sql: &str, word: &str) -> Result<(), String> {
        let id = format!("{:08x}", payload_hash(sql.as_bytes()) >> 32);
        if self.accept.contains(&id) {
            return Ok(());
        }
        let place = if sql == self.schema { "its schema".into() } else { format!("`{sql}`") };
        Err(format!(
            "it would get other rows in each rebuild; take the value from the event, or add `accept = \"{id}\"` to \
             its attribute if that does no harm. The cause is `{word}` in {place}"
        ))
    }
}
