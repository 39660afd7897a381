use catga_vocabulary::{SqlValue, varying_sql};
use rusqlite::types::{Null, ValueRef};
use rusqlite::{Error, Result, Statement};

/// For each placeholder of a statement, the index of its value.
///
/// For SQLite `$1` is a name, which it numbers in the order in which the names occur.
pub(crate) struct Placeholders(Vec<Option<usize>>);

impl Placeholders {
    pub(crate) fn of(statement: &Statement<'_>) -> Self {
        let value_index = |index| {
            statement
                .parameter_name(index)?
                .strip_prefix('$')?
                .parse::<usize>()
                .ok()?
                .checked_sub(1)
        };
        Self((1..=statement.parameter_count()).map(value_index).collect())
    }

    /// Binds `values` to the placeholders of `statement`: the first one to `$1`.
    pub(crate) fn bind(&self, statement: &mut Statement<'_>, values: &[SqlValue]) -> Result<()> {
        for (index, value_index) in (1..).zip(&self.0) {
            let Some(value) = value_index.and_then(|index| values.get(index)) else {
                let name = statement.parameter_name(index).unwrap_or("?");
                let message =
                    format!("the placeholder `{name}` has no value: `$1` is the first one");
                return Err(Error::ToSqlConversionFailure(message.into()));
            };
            bind_value(statement, index, value)?;
        }
        Ok(())
    }
}

/// Refuses `NaN`, which SQLite would store as null.
pub(crate) fn check_storable(values: &[SqlValue]) -> Result<()> {
    let nan =
        values.iter().position(|value| matches!(value, SqlValue::Real(real) if real.is_nan()));
    let Some(index) = nan else { return Ok(()) };
    let message = format!("SQLite cannot store NaN: pass `None` or a number as `${}`", index + 1);
    Err(Error::ToSqlConversionFailure(message.into()))
}

/// Refuses a text that makes a date function read the clock or the time zone, as `now` does in `date($1)`.
///
/// Replacing the date functions would also find texts from columns. But that is many times slower, and SQLite's own
/// functions guard indexes and generated columns.
pub(crate) fn check_clock(sql: &str, values: &[SqlValue]) -> Result<()> {
    const WORDS: [&str; 5] = ["now", "subsec", "subsecond", "localtime", "utc"];
    for (number, value) in (1..).zip(values) {
        if let SqlValue::Text(text) = value
            && WORDS.iter().any(|word| text.eq_ignore_ascii_case(word))
            && let Some(function) = varying_sql("", &with_text(sql, number, text))
            // A statement that varies anyway is a finding.
            && varying_sql("", sql).is_none()
        {
            let message = format!(
                "`{text}` as `${number}` in `{function}` depends on the clock or the time zone: \
                 take the time from the event"
            );
            return Err(Error::ToSqlConversionFailure(message.into()));
        }
    }
    Ok(())
}

/// Returns `sql` with `text` in place of placeholder `number`, where that is a whole argument or the operand of a
/// `cast`. A result of a `case` is left out, since its condition may exclude the text.
fn with_text(sql: &str, number: usize, text: &str) -> String {
    let sql = sql.to_ascii_lowercase();
    let placeholder = format!("${number}");
    let mut replaced = sql.clone();
    for (start, _) in sql.rmatch_indices(&placeholder) {
        let end = start + placeholder.len();
        let before = sql[..start].trim_end();
        let after = sql[end..].trim_start();
        if before.ends_with(['(', ',']) && [",", ")", "as"].iter().any(|end| after.starts_with(end))
        {
            replaced.replace_range(start..end, &format!("'{text}'"));
        }
    }
    replaced
}

fn bind_value(statement: &mut Statement<'_>, index: usize, value: &SqlValue) -> Result<()> {
    match value {
        SqlValue::Null => statement.raw_bind_parameter(index, Null),
        SqlValue::Bool(value) => statement.raw_bind_parameter(index, *value),
        SqlValue::Integer(value) => statement.raw_bind_parameter(index, *value),
        SqlValue::Real(value) => statement.raw_bind_parameter(index, *value),
        SqlValue::Text(value) => statement.raw_bind_parameter(index, &value[..]),
        SqlValue::Blob(value) => statement.raw_bind_parameter(index, &value[..]),
        SqlValue::Uuid(value) => statement.raw_bind_parameter(index, value.to_string()),
        SqlValue::Timestamp(value) => statement.raw_bind_parameter(index, value.to_string()),
        SqlValue::List(_) => {
            let message = "a list is JSON in SQLite, so it cannot have bytes, NaN or infinity";
            let json =
                value.to_json().ok_or_else(|| Error::ToSqlConversionFailure(message.into()))?;
            statement.raw_bind_parameter(index, json)
        }
        other => {
            let message = format!("SQLite cannot store {other}: store it as text");
            Err(Error::ToSqlConversionFailure(message.into()))
        }
    }
}

/// Returns a value of a result.
pub(crate) fn read(value: ValueRef<'_>) -> Result<SqlValue, std::str::Utf8Error> {
    Ok(match value {
        ValueRef::Null => SqlValue::Null,
        ValueRef::Integer(value) => SqlValue::Integer(value),
        ValueRef::Real(value) => SqlValue::Real(value),
        ValueRef::Text(value) => SqlValue::Text(std::str::from_utf8(value)?.to_owned()),
        ValueRef::Blob(value) => SqlValue::Blob(value.to_owned()),
    })
}
