//! Keeps the data of a fold from making a date function read the clock or the time zone, as `date($1)` does with `now`.
//!
//! Only the function knows that a text is a time, since the text may come through a column, a trigger or JSON. So the
//! writer gets functions of the same names, which check their arguments and call SQLite's own on another connection.

use std::collections::BTreeSet;
use std::sync::Arc;

use catga_core::varying_sql;
use parking_lot::Mutex;
use rusqlite::functions::{Context, FunctionFlags};
use rusqlite::types::{Value, ValueRef};
use rusqlite::{Connection, Error, Result};

/// The name of each function, and the number of its arguments: <https://www.sqlite.org/lang_datefunc.html>.
const FUNCTIONS: [(&str, i32); 7] = [
    ("date", -1),
    ("datetime", -1),
    ("julianday", -1),
    ("strftime", -1),
    ("time", -1),
    ("timediff", 2),
    ("unixepoch", -1),
];

/// The date functions of one writer.
pub(crate) struct DateFunctions(Arc<Mutex<State>>);

struct State {
    built_in: Connection,
    schema: &'static str,
    statement: &'static str,
    /// The statements that are known to ask for a word themselves, and that word.
    intended: BTreeSet<(&'static str, &'static str)>,
}

impl DateFunctions {
    pub(crate) fn replace(writer: &Connection, schema: &'static str) -> Result<Self> {
        let built_in = Connection::open_in_memory()?;
        let state = State { built_in, schema, statement: "", intended: BTreeSet::new() };
        let state = Arc::new(Mutex::new(state));
        // Indexes and generated columns need these flags.
        let flags = FunctionFlags::SQLITE_UTF8
            | FunctionFlags::SQLITE_DETERMINISTIC
            | FunctionFlags::SQLITE_INNOCUOUS;
        for (name, arguments) in FUNCTIONS {
            let state = Arc::clone(&state);
            writer.create_scalar_function(name, arguments, flags, move |call| {
                state.lock().call(name, call)
            })?;
        }
        Ok(Self(state))
    }

    /// Notes that `statement` begins.
    pub(crate) fn begin(&self, statement: &'static str) {
        self.0.lock().statement = statement;
    }
}

impl State {
    fn call(&mut self, name: &str, call: &Context<'_>) -> Result<Value> {
        let mut words = (0..call.len()).filter_map(|at| varying_word(name, at, call.get_raw(at)));
        if let Some(word) = words.find(|word| !self.is_intended(word)) {
            let message = format!(
                "`{name}` has got the value `{word}`, which depends on the clock or the time zone: \
                 take the time from the event"
            );
            return Err(Error::UserFunctionError(message.into()));
        }
        let select = format!("select {name}({})", "?,".repeat(call.len()).trim_end_matches(','));
        let mut select = self.built_in.prepare_cached(&select)?;
        for at in 0..call.len() {
            select.raw_bind_parameter(at + 1, call.get_raw(at))?;
        }
        select.raw_query().next()?.ok_or(Error::QueryReturnedNoRows)?.get(0)
    }

    /// True if the SQL itself has `word`, which is a matter for the check of its text.
    fn is_intended(&mut self, word: &'static str) -> bool {
        let has_word = |sql: &str| {
            // `now` is also an ordinary text, and common in views that only queries use.
            sql.to_ascii_lowercase().contains(&format!("'{word}'"))
                && (word != "now"
                    || [self.statement, sql]
                        .iter()
                        .any(|it| varying_sql(self.schema, it).is_some()))
        };
        let key = (self.statement, word);
        self.intended.contains(&key)
            || ((has_word(self.statement) || has_word(self.schema)) && self.intended.insert(key))
    }
}

/// The word with which argument `at` makes the function `name` read the clock or the time zone.
fn varying_word(name: &str, at: usize, value: ValueRef<'_>) -> Option<&'static str> {
    let (ValueRef::Text(text) | ValueRef::Blob(text)) = value else { return None };
    let words: &[&str] = match (name, at) {
        ("strftime", 0) => &[],
        (_, 0) | ("strftime" | "timediff", 1) => &["now", "subsec", "subsecond"],
        _ => &["localtime", "utc"],
    };
    let text = text.split(|byte| *byte == 0).next()?;
    words.iter().copied().find(|word| text.eq_ignore_ascii_case(word.as_bytes()))
}
