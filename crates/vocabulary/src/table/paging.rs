//! Writes the SQL for one page of an ordered query, and cuts the page from its result.
//!
//! A cursor has the sort values of the last row of a page. With `order by at, id`, the rows after it are in these
//! *ranges*:
//!
//! 1. `at = $2 and id > $3`
//! 2. `at = $2 and id is null`, if null sorts last
//! 3. `at > $2`
//! 4. `at is null`, if null sorts last
//!
//! Each range is a subquery with its own limit, for which the database seeks in an index. One condition with `or` would
//! scan all earlier rows, and `(at, id) > ($2, $3)` neither finds nulls nor mixes directions. The subqueries are one
//! statement, so they see the same rows.

mod cursor;

use std::fmt::Write;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use self::cursor::Cursor;
use super::sql::{OrderedQuery, SortColumn, check_query};
use crate::page::LIMIT_MAX;
use crate::{CursorCipher, Fault, FaultCode, Page, RowSet, SqlValue, TableQuery};

/// An expression that is true if the database sorts null after all values, as PostgreSQL does and SQLite does not. An
/// explicit `nulls last` would make them alike, but would not fit an ordinary index.
const SORTS_NULL_LAST: &str =
    "(select n is not null from (select 1 as n union all select null) as two order by n limit 1)";

/// A page avoids a cursor of more characters than this, since servers and proxies limit the length of a URL.
const SHORT_CURSOR_MAX: usize = 1024;

/// The request for one page.
pub(super) struct PageQuery<'a> {
    table: &'static str,
    sql: &'a str,
    ordered: OrderedQuery<'a>,
    params: Vec<SqlValue>,
    /// Identifies the list, so that the cursor of another list is rejected.
    list_hash: u64,
    cipher: CursorCipher,
    after: Option<Cursor>,
    limit: usize,
}

/// The columns that the SQL of a page adds after those of the program.
struct Added<'a> {
    /// The same for rows that the database sorts as equal, such as `a` and `A` under `collate nocase`.
    rank: &'a SqlValue,
    sorts_null_last: bool,
    /// For each sort column, its value and then its exact text.
    sort_values: &'a [SqlValue],
}

impl<'a> PageQuery<'a> {
    /// Checks the query and the cursor of `page`.
    pub(super) fn new(
        table: &'static str,
        version: u32,
        sql: &'a str,
        params: Vec<SqlValue>,
        page: &Page,
        cipher: CursorCipher,
    ) -> Result<Self, Fault> {
        // Without this check, a placeholder that has no value would get a value of the cursor.
        check_query(sql, params.len()).map_err(|reason| unpageable(table, sql, reason))?;
        let ordered = OrderedQuery::parse(sql).map_err(|reason| unpageable(table, sql, &reason))?;

        let mut list = format!("{table} {version}");
        // A time is left out, since it may be the current one, as in `where expires > $1`.
        for param in params.iter().filter(|param| !matches!(param, SqlValue::Timestamp(_))) {
            let _ = write!(list, " {param}");
        }
        let list_hash = xxh3_64_with_seed(list.as_bytes(), ordered.hash);

        let after = match page.after.as_deref() {
            None | Some("") => None,
            Some(text) => {
                let cursor = Cursor::decode(text, &cipher, list_hash, ordered.order.len());
                Some(cursor.ok_or_else(foreign_cursor)?)
            }
        };
        let limit = page.limit.clamp(1, LIMIT_MAX);
        Ok(Self { table, sql, ordered, params, list_hash, cipher, after, limit })
    }

    /// The query for the rows of the page, and one more that shows whether another page follows.
    pub(super) fn for_rows(&self) -> TableQuery {
        TableQuery { partial: true, ..self.query(self.limit + 1, SqlValue::clone) }
    }

    /// Two queries that read no row: one with the values of the cursor, and one with nulls. If only the first fails,
    /// the database rejects the cursor, as PostgreSQL does with a text for a number. None for the first page.
    pub(super) fn cursor_checks(&self) -> Option<(TableQuery, TableQuery)> {
        self.after.as_ref()?;
        Some((self.query(0, SqlValue::clone), self.query(0, |_| SqlValue::Null)))
    }

    /// Reduces `rows`, the result of [`for_rows`](Self::for_rows), to the page. Returns the cursor of the next page.
    pub(super) fn cut(&self, rows: &mut RowSet) -> Result<Option<String>, Fault> {
        self.check_names(rows.columns())?;
        let width = rows.columns().len().saturating_sub(2 + 2 * self.ordered.order.len());
        let added: Vec<_> = rows.rows().filter_map(|row| Added::of(&row[width..])).collect();
        if let (Some(after), Some(first)) = (&self.after, added.first())
            && after.sorts_null_last != first.sorts_null_last
        {
            return Err(foreign_cursor());
        }

        let fitting = self.limit.min(added.len().saturating_sub(rows.is_too_large().into()));
        if fitting == added.len() {
            rows.truncate(fitting, width);
            return Ok(None);
        }
        let Some((len, next)) = self.end_of_page(&added[..=fitting]) else {
            if fitting < self.limit {
                return Err(self.too_large());
            }
            return Err(self.too_many_equal_rows());
        };
        rows.truncate(len, width);
        Ok(Some(next))
    }

    /// Returns the length of the page and the cursor of the next one. The last of `rows` does not fit on the page.
    ///
    /// The page ends at the last row with a short cursor, if it has one. So one name of 40 KB does not end the list.
    fn end_of_page(&self, rows: &[Added<'_>]) -> Option<(usize, String)> {
        let mut longest_page = None;
        for len in (1..rows.len()).rev() {
            let last = &rows[len - 1];
            // No cursor can point between equal rows.
            if last.rank == rows[len].rank {
                continue;
            }
            let next = last.cursor().encode(&self.cipher, self.list_hash);
            if next.len() <= SHORT_CURSOR_MAX {
                return Some((len, next));
            }
            longest_page.get_or_insert((len, next));
        }
        longest_page
    }

    /// `cursor_param` makes the parameter for a value of the cursor.
    fn query(&self, limit: usize, cursor_param: fn(&SqlValue) -> SqlValue) -> TableQuery {
        let mut params = self.params.clone();
        let ranges = match &self.after {
            Some(cursor) => self.ranges_after(cursor, &mut params, cursor_param),
            None => vec!["1 = 1".to_owned()],
        };
        params.push(SqlValue::Integer(limit as i64));

        let terms: Vec<_> = self.ordered.order.iter().map(order_term).collect();
        let order = format!("order by {}", terms.join(", "));
        let end = format!("{order} limit ${}", params.len());
        let mut sql = format!("select selected.*, rank() over ({order}), {SORTS_NULL_LAST}");
        for SortColumn { name, .. } in &self.ordered.order {
            // A row has PostgreSQL's times in milliseconds, and its `numeric` as an `f64`. A cursor needs all digits.
            let text =
                format!("case when {SORTS_NULL_LAST} then cast(selected.{name} as text) end");
            let _ = write!(sql, ", selected.{name}, {text}");
        }
        sql.push_str(" from (");
        for (index, range) in ranges.iter().enumerate() {
            if index > 0 {
                sql.push_str(" union all ");
            }
            let all = self.ordered.unordered;
            let rows = format!("select * from ({all}) as selected where {range} {end}");
            let _ = write!(sql, "select * from ({rows}) as part");
        }
        let _ = write!(sql, ") as selected {end}");
        TableQuery::new(sql, params)
    }

    /// Returns the conditions of the ranges after `cursor`, and adds their values to `params`.
    fn ranges_after(
        &self,
        cursor: &Cursor,
        params: &mut Vec<SqlValue>,
        cursor_param: fn(&SqlValue) -> SqlValue,
    ) -> Vec<String> {
        let mut ranges = Vec::new();
        // The condition that the earlier sort columns have the values of the cursor.
        let mut equal = String::new();
        for (column, value) in self.ordered.order.iter().zip(&cursor.values) {
            let name = sorted_value(column);
            let nulls_last =
                column.nulls_last.unwrap_or(cursor.sorts_null_last != column.is_descending);
            if *value == SqlValue::Null {
                if !nulls_last {
                    ranges.push(format!("{equal}{name} is not null"));
                }
                let _ = write!(equal, "{name} is null and ");
            } else {
                params.push(cursor_param(value));
                let number = params.len();
                let beyond = if column.is_descending { '<' } else { '>' };
                ranges.push(format!("{equal}{name} {beyond} ${number}"));
                if nulls_last {
                    ranges.push(format!("{equal}{name} is null"));
                }
                let _ = write!(equal, "{name} = ${number} and ");
            }
        }
        if ranges.is_empty() {
            ranges.push("1 = 0".to_owned());
        }
        ranges
    }

    /// Fails if two selected columns have the name of a sort column. PostgreSQL rejects that itself, but SQLite renames
    /// the second `id` to `id:1`, and sorts by the first.
    fn check_names(&self, columns: &[String]) -> Result<(), Fault> {
        for (renamed, _) in columns.iter().filter_map(|column| column.split_once(':')) {
            let is_renamed = |column: &SortColumn<'_>| {
                column.name.trim_matches(['"', '`']).eq_ignore_ascii_case(renamed)
            };
            if self.ordered.order.iter().any(is_renamed) {
                let reason = format!("the name `{renamed}` is ambiguous: select one `as` another");
                return Err(unpageable(self.table, self.sql, &reason));
            }
        }
        Ok(())
    }

    /// Omits the SQL, since any caller may get the fault.
    #[cold]
    fn too_large(&self) -> Fault {
        let message = format!(
            "one row of table `{}`, or its rows with equal sort values, exceed the {} MiB of a page",
            self.table,
            RowSet::BYTES_MAX >> 20,
        );
        Fault::new(FaultCode::AnswerTooLarge, message)
    }

    #[cold]
    fn too_many_equal_rows(&self) -> Fault {
        let names: Vec<_> = self.ordered.order.iter().map(|column| column.name).collect();
        let reason = format!(
            "more rows than fit on a page of {} have the same `{}`: end the `order by` with a unique column",
            self.limit,
            names.join("`, `"),
        );
        unpageable(self.table, self.sql, &reason)
    }
}

impl<'a> Added<'a> {
    fn of(columns: &'a [SqlValue]) -> Option<Self> {
        let [rank, null_order, sort_values @ ..] = columns else { return None };
        let sorts_null_last = matches!(null_order, SqlValue::Bool(true) | SqlValue::Integer(1));
        Some(Self { rank, sorts_null_last, sort_values })
    }

    fn cursor(&self) -> Cursor {
        let (pairs, _) = self.sort_values.as_chunks::<2>();
        let values = pairs.iter().map(|pair| match pair {
            [value @ (SqlValue::Integer(_) | SqlValue::Blob(_)), _] | [value, SqlValue::Null] => {
                value.clone()
            }
            [_, exact_text] => exact_text.clone(),
        });
        Cursor { sorts_null_last: self.sorts_null_last, values: values.collect() }
    }
}

fn order_term(column: &SortColumn<'_>) -> String {
    let direction = if column.is_descending { " desc" } else { "" };
    let nulls = match column.nulls_last {
        Some(true) => " nulls last",
        Some(false) => " nulls first",
        None => "",
    };
    format!("{}{direction}{nulls}", sorted_value(column))
}

/// The expression that is sorted and compared, such as `selected.name collate nocase`.
fn sorted_value(column: &SortColumn<'_>) -> String {
    match column.collation {
        Some(collation) => format!("selected.{} collate {collation}", column.name),
        None => format!("selected.{}", column.name),
    }
}

#[cold]
pub(super) fn foreign_cursor() -> Fault {
    Fault::invalid("the cursor `after` is not from this list; begin with the first page")
}

#[cold]
fn unpageable(table: &str, sql: &str, reason: &str) -> Fault {
    Fault::internal(format!("cannot page a query of table `{table}`: {reason}; in `{sql}`"))
}
