use std::fmt;

use crate::SqlValue;

/// The rows that an event changes: any number of SQL statements with their values. [`rows!`](crate::rows) writes
/// them.
///
/// They can be compared and printed, so that a fold is tested without a database:
///
/// ```
/// use catga_vocabulary::{Rows, rows};
///
/// fn sold(sku: &str, cents: u32) -> Rows {
///     rows!("insert into sales values ($1, $2)", sku, cents)
/// }
///
/// assert_eq!(sold("tea", 250), rows!("insert into sales values ($1, $2)", "tea", 250));
/// assert_eq!(sold("tea", 250).to_string(), "insert into sales values ($1, $2); -- 'tea', 250");
/// ```
#[derive(Clone, Debug, Default, PartialEq)]
#[must_use = "a fold returns them"]
pub struct Rows(Vec<Statement>);

/// One SQL statement that writes rows, with its values.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Statement {
    /// The text, in which `$1` is the first value.
    pub sql: &'static str,
    /// The values.
    pub values: Vec<SqlValue>,
}

impl Statement {
    /// The statement `sql` with `values`.
    ///
    /// The text is a constant, so that no data gets into it, and each statement is parsed once.
    pub fn new(sql: &'static str, values: Vec<SqlValue>) -> Self {
        Self { sql, values }
    }
}

impl Rows {
    /// No rows, as for an event that changes none.
    pub const fn none() -> Self {
        Self(Vec::new())
    }

    /// These statements and then those of `others`.
    pub fn and(mut self, others: Self) -> Self {
        self.0.extend(others.0);
        self
    }

    /// The statements, in order.
    pub fn statements(&self) -> &[Statement] {
        &self.0
    }

    /// The statements, in order.
    pub fn into_statements(self) -> Vec<Statement> {
        self.0
    }
}

impl From<Statement> for Rows {
    fn from(statement: Statement) -> Self {
        Self(vec![statement])
    }
}

/// The statements of all items, as for the lines of an order.
impl FromIterator<Self> for Rows {
    fn from_iter<I: IntoIterator<Item = Self>>(rows: I) -> Self {
        Self(rows.into_iter().flat_map(|rows| rows.0).collect())
    }
}

/// One line for each statement, followed by its values.
impl fmt::Display for Rows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, statement) in self.0.iter().enumerate() {
            if i > 0 {
                f.write_str("\n")?;
            }
            statement.fmt(f)?;
        }
        Ok(())
    }
}

impl fmt::Display for Statement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{};", self.sql)?;
        for (i, value) in self.values.iter().enumerate() {
            write!(f, "{}{value}", if i == 0 { " -- " } else { ", " })?;
        }
        Ok(())
    }
}

/// Makes the [`Rows`] of an event: SQL statements, each with its values.
///
/// ```
/// # use catga_vocabulary::{Rows, rows};
/// # let (order, sku, cents) = (7, "tea", 250);
/// let one = rows!("insert into sales (sku, cents) values ($1, $2)", sku, cents);
/// let two = rows!(
///     "delete from open_orders where id = $1", order;
///     "update totals set cents = cents + $1", cents;
/// );
/// let many: Rows = ["tea", "milk"].iter().map(|sku| rows!("delete from stock where sku = $1", sku)).collect();
/// let none = rows!();
/// ```
///
/// A statement writes rows, so it begins with `insert`, `update`, `delete`, `replace` or `with`. Its text is a
/// constant, in which `$1` is the first value. The compiler checks this, and that each value has a placeholder:
///
/// ```compile_fail
/// # use catga_vocabulary::rows;
/// rows!("insert into sales values ($1, $2)", "tea");
/// ```
#[macro_export]
macro_rules! rows {
    () => { $crate::Rows::none() };
    ($($sql:expr $(, $value:expr)* $(,)?);+ $(;)?) => {
        <$crate::Rows as ::core::iter::FromIterator<$crate::Rows>>::from_iter([$(
            $crate::Rows::from($crate::Statement::new(
                const {
                    const VALUES: &[&str] = &[$(::core::stringify!($value)),*];
                    $crate::checked_statement($sql, VALUES.len())
                },
                ::std::vec![$($crate::ToSqlValue::to_sql_value(&$value)),*],
            ))
        ),+])
    };
}

#[cfg(test)]
mod tests {
    #[test]
    fn rows_are_one_list_of_statements() {
        const DELETE: &str = "delete from sales where sku = $1";
        let two =
            rows!(DELETE, "tea"; "insert into sales values ($1, $1, $2)", "milk", None::<u8>,);
        assert_eq!(
            two,
            rows!(DELETE, "tea").and(rows!(
                "insert into sales values ($1, $1, $2)",
                "milk",
                None::<i64>
            ))
        );
        let lines = "delete from sales where sku = $1; -- 'tea'\n\
                     insert into sales values ($1, $1, $2); -- 'milk', null";
        assert_eq!(two.to_string(), lines);
        assert_ne!(two, rows!(DELETE, "tea"));
        assert_eq!(rows!().statements(), []);
    }
}
