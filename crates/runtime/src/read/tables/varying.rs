//! Notes SQL of a table that gives other rows in each run, so that they differ between nodes and after a rebuild.

use std::collections::BTreeSet;

use catga_core::{payload_hash, varying_sql};
use parking_lot::Mutex;

use crate::Finding;

/// The SQL of one table that was checked.
pub(super) struct VaryingSql {
    schema: &'static str,
    /// The ids that the program accepts.
    accept: &'static str,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The address and the length of each text, which is a constant.
    checked: BTreeSet<(usize, usize)>,
    /// The id and the description of each use that the program does not accept.
    found: BTreeSet<(String, String)>,
}

impl VaryingSql {
    pub(super) fn new(
        schema: &'static str,
        statements: &[&'static str],
        accept: &'static str,
    ) -> Self {
        let this = Self { schema, accept, state: Mutex::default() };
        this.check([schema].into_iter().chain(statements.iter().copied()));
        this
    }

    pub(super) fn check(&self, texts: impl Iterator<Item = &'static str>) {
        let State { checked, found } = &mut *self.state.lock();
        for sql in texts.filter(|sql| checked.insert((sql.as_ptr().addr(), sql.len()))) {
            let Some(word) = varying_sql(self.schema, sql) else { continue };
            let id = format!("{:08x}", payload_hash(sql.as_bytes()) >> 32);
            let place = if sql == self.schema { "its schema".into() } else { format!("`{sql}`") };
            if !self.accept.contains(&id) {
                found.insert((id, format!("`{word}` in {place}")));
            }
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
        Some(Finding::new("view-unproven", message).with("table", table))
    }
}
