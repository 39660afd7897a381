//! Notes SQL of a table that gives other rows in each run, so that they differ between nodes and after a rebuild.

use catga_core::sorted::{VecMap, VecSet};
use catga_core::{payload_hash, varying_sql};
use parking_lot::Mutex;

use super::connection_use::{ConnectionUse, Known, unknown_in_schema};
use crate::{Finding, FindingCode};

/// The SQL of one table that was checked.
pub(super) struct VaryingSql {
    schema: &'static str,
    /// The ids that the program accepts.
    accept: &'static str,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// By the address and the length of each text, which is a constant.
    checked: VecMap<(usize, usize), ConnectionUse>,
    /// The id and the description of each use that the program does not accept.
    found: VecSet<(String, String)>,
}

impl VaryingSql {
    pub(super) fn new(
        schema: &'static str,
        statements: &[&'static str],
        accept: &'static str,
    ) -> Self {
        let this = Self { schema, accept, state: Mutex::default() };
        let mut state = State::default();
        for sql in [schema].iter().chain(statements) {
            this.check_text(&mut state, sql);
        }
        if let Some(word) = unknown_in_schema(schema) {
            this.note(&mut state, schema, word);
        }
        Self { state: Mutex::new(state), ..this }
    }

    /// Checks the statements of one event, in their order.
    pub(super) fn check(&self, texts: impl Iterator<Item = &'static str>) {
        let (mut state, mut known) = (self.state.lock(), Known::default());
        for sql in texts {
            if let Some(word) = known.add(self.check_text(&mut state, sql)) {
                self.note(&mut state, sql, word);
            }
        }
    }

    fn check_text(&self, state: &mut State, sql: &'static str) -> ConnectionUse {
        let key = (sql.as_ptr().addr(), sql.len());
        if let Some(checked) = state.checked.get(&key) {
            return *checked;
        }
        if let Some(word) = varying_sql(self.schema, sql) {
            self.note(state, sql, &word);
        }
        *state.checked.entry(key).or_insert_with(|| ConnectionUse::of(self.schema, sql))
    }

    fn note(&self, state: &mut State, sql: &str, word: &str) {
        let id = format!("{:08x}", payload_hash(sql.as_bytes()) >> 32);
        if !self.accept.contains(&id) {
            let place = if sql == self.schema { "its schema".into() } else { format!("`{sql}`") };
            state.found.insert((id, format!("`{word}` in {place}")));
        }
    }

    pub(super) fn finding(&self, table: &str) -> Option<Finding> {
        let state = self.state.lock();
        let (ids, uses): (Vec<_>, Vec<_>) = state.found.iter().map(|it| (&*it.0, &*it.1)).unzip();
        let message = (!ids.is_empty()).then(|| {
            format!(
                "table `{table}` gets other rows in each rebuild, because of {}; take the value from the event, \
                 or write `accept = \"{}\"` in its attribute if that does no harm",
                uses.join(" and "),
                ids.join(" ")
            )
        })?;
        Some(FindingCode::ViewUnproven.finding(message).with("table", table))
    }
}
