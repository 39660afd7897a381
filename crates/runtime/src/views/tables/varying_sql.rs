//! Reports SQL of a table that produces different rows each time it runs, such as a statement with `now()` or
//! `random()`.
//!
//! The rows of such a table differ between nodes and after a rebuild, so the table gets the finding `view-unproven`.
//! The schema is checked when the node starts, and so are the statements that are known without running a fold. Other
//! statements are checked when a fold returns them.

use std::collections::{BTreeMap, BTreeSet};

use catga_core::{payload_hash, varying_sql};
use parking_lot::Mutex;

use super::connection_use::{ConnectionUse, KnownValues, unknown_read_in_schema};
use crate::{Finding, FindingCode};

/// Checks the SQL of one table, and remembers the results.
pub(super) struct VaryingSql {
    schema: &'static str,
    /// The option `accept` of the table's attribute. It has the ids of the SQL texts that the program allows to vary.
    accept: &'static str,
    results: Mutex<CheckResults>,
}

/// What the checks have found so far.
#[derive(Default)]
struct CheckResults {
    /// The SQL texts that were checked, so that each is parsed only once. A text is a constant, so the key is simply
    /// its address and its length.
    checked: BTreeMap<(usize, usize), ConnectionUse>,
    /// The varying SQL that the program does not accept.
    found: BTreeSet<VaryingUse>,
}

/// One use of a function or a keyword whose result varies.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct VaryingUse {
    /// A hash of the SQL text, which the program can write in `accept`.
    id: String,
    /// Names the function or keyword, and the SQL that uses it.
    description: String,
}

impl VaryingSql {
    /// Checks the `schema`, and the `statements` that are known before any fold has run.
    pub(super) fn new(
        schema: &'static str,
        statements: &[&'static str],
        accept: &'static str,
    ) -> Self {
        let checker = Self { schema, accept, results: Mutex::default() };
        let mut results = CheckResults::default();
        for sql in [schema].iter().chain(statements) {
            checker.check_text(&mut results, sql);
        }
        if let Some(word) = unknown_read_in_schema(schema) {
            checker.report(&mut results, schema, word);
        }
        Self { results: Mutex::new(results), ..checker }
    }

    /// Checks the statements of one event. They must be in their order, since a statement may read a value that an
    /// earlier one has left in the connection.
    pub(super) fn check(&self, texts: impl Iterator<Item = &'static str>) {
        let mut results = self.results.lock();
        let mut known = KnownValues::default();
        for sql in texts {
            let connection_use = self.check_text(&mut results, sql);
            if let Some(word) = known.check_next(connection_use) {
                self.report(&mut results, sql, word);
            }
        }
    }

    /// Searches `sql` for varying functions, unless it was checked before. Returns how it uses its connection.
    fn check_text(&self, results: &mut CheckResults, sql: &'static str) -> ConnectionUse {
        let key = (sql.as_ptr().addr(), sql.len());
        if let Some(connection_use) = results.checked.get(&key) {
            return *connection_use;
        }

        if let Some(word) = varying_sql(self.schema, sql) {
            self.report(results, sql, &word);
        }
        *results.checked.entry(key).or_insert_with(|| ConnectionUse::of(self.schema, sql))
    }

    /// Records that `sql` varies because of the function or keyword `word`, unless the program accepts that SQL.
    fn report(&self, results: &mut CheckResults, sql: &str, word: &str) {
        let id = format!("{:08x}", payload_hash(sql.as_bytes()) >> 32);
        if !self.accept.contains(&id) {
            let place = if sql == self.schema { "its schema".into() } else { format!("`{sql}`") };
            results.found.insert(VaryingUse { id, description: format!("`{word}` in {place}") });
        }
    }

    /// The finding `view-unproven`, if the table has varying SQL that the program does not accept.
    pub(super) fn finding(&self, table: &str) -> Option<Finding> {
        let results = self.results.lock();
        if results.found.is_empty() {
            return None;
        }

        let ids: Vec<_> = results.found.iter().map(|found| &*found.id).collect();
        let uses: Vec<_> = results.found.iter().map(|found| &*found.description).collect();
        let message = format!(
            "table `{table}` gets other rows in each rebuild, because of {}; take the value from the event, \
             or write `accept = \"{}\"` in its attribute if that does no harm",
            uses.join(" and "),
            ids.join(" ")
        );
        Some(FindingCode::ViewUnproven.finding(message).with("table", table))
    }
}
