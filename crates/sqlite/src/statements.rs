//! Runs the statements of folds. A transaction repeats a few texts thousands of times, so each is looked up once.

use catga_vocabulary::Statement;
use rusqlite::{CachedStatement, Connection, Result};

use crate::values::{Placeholders, check_clock, check_storable};

/// The statements that one transaction has used.
pub(crate) struct Statements<'a> {
    connection: &'a Connection,
    /// Found by the address of their text.
    used: Vec<(&'static str, CachedStatement<'a>, Placeholders)>,
}

/// The most statements that are held outside of the connection's cache.
const USED_MAX: usize = 32;

impl<'a> Statements<'a> {
    pub(crate) fn new(connection: &'a Connection) -> Self {
        Self { connection, used: Vec::new() }
    }

    pub(crate) fn run(&mut self, statement: &Statement) -> Result<()> {
        let place = match self.used.iter().position(|used| std::ptr::eq(used.0, statement.sql)) {
            Some(place) => place,
            None => self.prepare(statement.sql)?,
        };
        let (_, prepared, placeholders) = &mut self.used[place];
        check_storable(&statement.values)?;
        check_clock(statement.sql, &statement.values)?;
        placeholders.bind(prepared, &statement.values)?;
        // A statement may return rows, which are not read.
        let mut rows = prepared.raw_query();
        while rows.next()?.is_some() {}
        Ok(())
    }

    fn prepare(&mut self, sql: &'static str) -> Result<usize> {
        self.used.truncate(USED_MAX - 1);
        let prepared = self.connection.prepare_cached(sql)?;
        let placeholders = Placeholders::of(&prepared);
        self.used.push((sql, prepared, placeholders));
        Ok(self.used.len() - 1)
    }
}
