//! Finds what gives another value in each run of the same SQL, in SQLite or PostgreSQL: the clock, chance and
//! sequences.

use super::{is_quote, skip};

const KEYWORDS: &[&str] =
    &["current_date", "current_time", "current_timestamp", "localtime", "localtimestamp"];

const FUNCTIONS: &[&str] = &[
    "clock_timestamp",
    "gen_random_bytes",
    "gen_random_uuid",
    "nextval",
    "now",
    "random",
    "random_normal",
    "randomblob",
    "statement_timestamp",
    "timeofday",
    "total_changes",
    "transaction_timestamp",
    "uuid_generate_v1",
    "uuid_generate_v1mc",
    "uuid_generate_v4",
    "uuidv4",
    "uuidv7",
];

/// Functions that use the clock if they get fewer arguments than this.
const TIME_FUNCTIONS: &[(&str, usize)] = &[
    ("age", 2),
    ("date", 1),
    ("datetime", 1),
    ("julianday", 1),
    ("strftime", 2),
    ("time", 1),
    ("timediff", 0),
    ("unixepoch", 1),
];

/// Texts that depend on the clock or the time zone where a time is expected.
const TIME_TEXTS: &[&str] = &["'now'", "'today'", "'tomorrow'", "'yesterday'", "'localtime'"];

const TIME_TYPES: &[&str] = &["date", "time", "timestamp", "timestamptz"];

/// A sequence of PostgreSQL also advances in a transaction that is repeated.
const SEQUENCE_TYPES: &[&str] =
    &["bigserial", "serial", "serial2", "serial4", "serial8", "smallserial"];

/// Names the first such thing in `sql`, which is the `schema` of a table or a statement of its folds. A view stores
/// nothing, so it counts only where it is used.
#[doc(hidden)]
pub fn varying_sql(schema: &str, sql: &str) -> Option<String> {
    let schema = schema.to_ascii_lowercase();
    let sql = sql.to_ascii_lowercase();
    let mut views = Vec::new();
    for statement in tokens(&schema).split(|token| *token == ";") {
        if let Some(view) = view_of(statement)
            && find(statement, &views).is_some()
        {
            views.push(view);
        }
    }
    let all = tokens(&sql);
    let mut statements =
        all.split(|token| *token == ";").filter(|statement| view_of(statement).is_none());
    statements.find_map(|statement| find(statement, &views)).map(str::to_owned)
}

/// The name of the view that `statement` creates.
fn view_of<'a>(statement: &[&'a str]) -> Option<&'a str> {
    let optional = ["or", "replace", "temp", "temporary", "if", "not", "exists"];
    let mut words = statement.iter().filter(|word| !optional.contains(word));
    (*words.next()? == "create" && *words.next()? == "view").then(|| words.next().copied())?
}

fn find<'a>(statement: &[&'a str], views: &[&str]) -> Option<&'a str> {
    (0..statement.len()).find_map(|at| {
        let before = &statement[..at];
        let word = statement[at];
        let after = &statement[at + 1..];
        let varies = match (before, after) {
            ([.., "from" | "join"], _) if views.contains(&word) => true,
            (_, ["(", ..]) if FUNCTIONS.contains(&word) => true,
            (_, ["(", rest @ ..]) if uses_clock(word, rest) => true,
            ([.., name], _) if TIME_TYPES.contains(name) && TIME_TEXTS.contains(&word) => true,
            (_, [":", ":", name, ..]) if TIME_TYPES.contains(name) => TIME_TEXTS.contains(&word),
            ([.., "always" | "default", "as"], _) => word == "identity",
            // The type of a column follows its name.
            (["create", .., "(" | ",", _], _) if SEQUENCE_TYPES.contains(&word) => {
                before[1..].iter().take(2).any(|token| *token == "table")
                    && !before.last().is_some_and(|token| ["select", "not"].contains(token))
            }
            _ => false,
        };
        (varies || KEYWORDS.contains(&word)).then_some(word)
    })
}

/// True if the function `name` reads the clock. `rest` follows its opening parenthesis.
fn uses_clock(name: &str, rest: &[&str]) -> bool {
    let Some((_, least)) = TIME_FUNCTIONS.iter().find(|(function, _)| *function == name) else {
        return false;
    };
    let mut depth = 0;
    let mut arguments = 0;
    // The depth of the clauses that choose the rows of a subquery. Their texts are not its value.
    let mut clauses = None;
    for (at, token) in rest.iter().enumerate() {
        // A text that is only compared is no value of the function.
        let is_compared =
            rest[..at].last().is_some_and(|previous| ["when", "="].contains(previous));
        let is_time_value = arguments.max(1) == *least || name == "timediff";
        match *token {
            ")" if depth == 0 => break,
            ")" => {
                clauses = clauses.filter(|begun_at| *begun_at < depth);
                depth -= 1;
            }
            "(" => depth += 1,
            "," if depth == 0 => arguments += 1,
            _ if clauses.is_some() => {}
            "where" if depth > 0 => clauses = Some(depth),
            // As a modifier, it only shows fractions of a second.
            "'subsec'" | "'subsecond'" if is_time_value => return true,
            // Only SQLite has modifiers. This one takes the time for a local one.
            "'utc'" if !is_compared && arguments > *least && *least > 0 && name != "age" => {
                return true;
            }
            _ if TIME_TEXTS.contains(token) => return true,
            _ => {}
        }
        arguments = arguments.max(1);
    }
    arguments < *least
}

/// The words, quoted texts and signs of `sql`.
pub(super) fn tokens(sql: &str) -> Vec<&str> {
    let bytes = sql.as_bytes();
    let mut at = 0;
    let mut tokens = Vec::new();
    let is_letter = |byte: &&u8| byte.is_ascii_alphanumeric() || **byte == b'_' || !byte.is_ascii();
    while at < bytes.len() {
        let skipped = skip(bytes, at);
        let end = if skipped > at {
            skipped
        } else {
            at + bytes[at..].iter().take_while(is_letter).count().max(1)
        };
        if skipped == at || is_quote(bytes[at]) {
            tokens.extend(sql.get(at..end));
        }
        at = end;
    }
    tokens
}

#[cfg(test)]
mod tests {
    use super::*;

    const VIEWS: &str = "create view recent as select * from log where at > now();
                         create temp view if not exists newest as select max(at) from recent;
                         create view total as select count(*) from log";

    #[test]
    fn the_clock_chance_and_sequences_are_found() {
        for (sql, word) in [
            ("create table log (a, b default CURRENT_TIMESTAMP)", "current_timestamp"),
            ("create table log (id bigserial primary key)", "bigserial"),
            ("create table log (id int generated always as identity)", "identity"),
            ("create trigger t after insert on a begin select 1; select now(); end", "now"),
            ("insert into log values ($1, abs(random /* any */ ()))", "random"),
            ("insert into log values (datetime('now', '+1 day'))", "datetime"),
            ("insert into log values (date(coalesce($1, 'NOW')))", "date"),
            ("insert into log values (unixepoch())", "unixepoch"),
            ("insert into log values (unixepoch('subsec'))", "unixepoch"),
            ("insert into log values (date($1, 'utc'))", "date"),
            ("insert into log values (date((select a from b where c), 'localtime'))", "date"),
            ("insert into log values (strftime('%s'), 1)", "strftime"),
            ("insert into log values ('today'::date)", "'today'"),
            ("insert into log values (timestamp 'now')", "'now'"),
            ("insert into log select * from newest", "newest"),
        ] {
            assert_eq!(varying_sql(VIEWS, sql).as_deref(), Some(word), "{sql}");
        }
    }

    #[test]
    fn names_texts_comments_and_unused_views_are_not() {
        for sql in [
            VIEWS,
            "create table log (serial text, random int, now time(3), ünïcode, unique (now, serial))",
            "create index by_serial on log (serial)",
            "insert into log (a, serial) values ('now', 'random()') -- now()",
            "insert into log values (date($1), strftime('%Y', $1), age($1, $2))",
            "insert into log select *, 'today' from total",
            "insert into log values (datetime($1, 'unixepoch', 'subsec'))",
            "insert into log values (date($1, case $2 when 'UTC' then '+0 hours' end))",
            "insert into log values (date($1 at time zone 'utc'), age($1, $2 at time zone 'utc'))",
            "insert into log values (date((select at from days where name = lower('today'))))",
        ] {
            assert_eq!(varying_sql(VIEWS, sql), None, "{sql}");
        }
    }
}
