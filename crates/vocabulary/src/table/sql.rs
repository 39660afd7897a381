//! Checks the text of SQL statements, at compile time for those of folds. It knows just enough of SQL to skip
//! quotes and comments.

#[cfg(test)]
mod fuzz;
mod order;
mod varying;

pub(super) use self::order::{OrderedQuery, SortColumn};
pub use self::varying::varying_sql;
use crate::payload_hash;

/// Returns `sql` if it is one statement that writes rows and has placeholders for `values` values.
///
/// # Panics
/// If not. [`rows!`](crate::rows) calls it at compile time.
pub const fn checked_statement(sql: &'static str, values: usize) -> &'static str {
    if !begins_with(sql, &["insert", "update", "delete", "replace", "with"]) {
        panic!("a fold writes rows: begin with `insert`, `update`, `delete`, `replace` or `with`");
    }
    if let Err(reason) = check_values(sql, values) {
        panic!("{}", reason);
    }
    sql
}

/// Checks that `sql` is one statement that reads rows and has placeholders for `values` values.
pub(super) fn check_query(sql: &str, values: usize) -> Result<(), &'static str> {
    if !begins_with(sql, &["select", "with", "values"]) {
        return Err("a query reads rows: begin with `select`, `with` or `values`");
    }
    check_values(sql, values)
}

/// Returns a hash of `schema` that does not depend on comments, blanks and line ends.
pub(super) fn schema_hash(schema: &str) -> u64 {
    let bytes = schema.as_bytes();
    let mut text = Vec::with_capacity(bytes.len());
    let mut at = 0;
    while at < bytes.len() {
        let end = skip(bytes, at);
        if end == at {
            text.push(bytes[at]);
            at += 1;
        } else {
            if is_quote(bytes[at]) {
                text.extend_from_slice(&bytes[at..end]);
            } else if text.last() != Some(&b' ') {
                // Also a byte order mark.
                text.push(b' ');
            }
            at = end;
        }
    }
    payload_hash(text.trim_ascii())
}

const fn check_values(sql: &str, values: usize) -> Result<(), &'static str> {
    let bytes = sql.as_bytes();
    let mut at = 0;
    let mut has_ended = false;
    while at < bytes.len() {
        let end = skip(bytes, at);
        if end > at {
            if has_ended && is_quote(bytes[at]) {
                return Err("the SQL has more than one statement: pass each statement separately");
            }
            at = end;
            continue;
        }
        if has_ended {
            return Err("the SQL has more than one statement: pass each statement separately");
        }
        let next = if at + 1 < bytes.len() { bytes[at + 1] } else { b' ' };
        let before = if at > 0 { bytes[at - 1] } else { b' ' };
        match bytes[at] {
            b';' => has_ended = true,
            b'$' if next.is_ascii_digit() => {
                let number = number_at(bytes, at + 1);
                if number == 0 || number > values {
                    return Err("a placeholder has no matching value: `$1` is the first value");
                }
            }
            b'?' => return Err("write `$1`, `$2` and so on for the values, in place of `?`"),
            // Not the cast `::text`.
            b':' | b'@' | b'$' if next.is_ascii_alphabetic() && before != b':' => {
                return Err("write `$1`, `$2` and so on for the values, in place of names");
            }
            _ => {}
        }
        at += 1;
    }
    let mut value = 1;
    while value <= values {
        if !has_placeholder(bytes, value) {
            return Err("it has a value without a placeholder: `$1` is the first value");
        }
        value += 1;
    }
    Ok(())
}

const fn has_placeholder(bytes: &[u8], value: usize) -> bool {
    let mut at = 0;
    while at < bytes.len() {
        let end = skip(bytes, at);
        if end > at {
            at = end;
            continue;
        }
        if bytes[at] == b'$' && number_at(bytes, at + 1) == value {
            return true;
        }
        at += 1;
    }
    false
}

/// The number that begins at `at`, or 0 if there is none.
const fn number_at(bytes: &[u8], mut at: usize) -> usize {
    let mut number = 0usize;
    while at < bytes.len() && bytes[at].is_ascii_digit() {
        number = number.saturating_mul(10).saturating_add((bytes[at] - b'0') as usize);
        at += 1;
    }
    number
}

/// True if the first word of `sql` is one of `words`, in any case.
const fn begins_with(sql: &str, words: &[&str]) -> bool {
    let bytes = sql.as_bytes();
    let mut start = 0;
    while start < bytes.len() && !is_quote(bytes[start]) && skip(bytes, start) > start {
        start = skip(bytes, start);
    }
    let mut end = start;
    while end < bytes.len() && bytes[end].is_ascii_alphabetic() {
        end += 1;
    }
    let (_, word) = bytes.split_at(start);
    let (word, _) = word.split_at(end - start);
    let mut i = 0;
    while i < words.len() {
        if word.eq_ignore_ascii_case(words[i].as_bytes()) {
            return true;
        }
        i += 1;
    }
    false
}

const fn is_quote(byte: u8) -> bool {
    matches!(byte, b'\'' | b'"' | b'`')
}

/// The end of the quoted text, the comment or the blanks that begin at `at`, or `at` if none does.
const fn skip(bytes: &[u8], at: usize) -> usize {
    let next = if at + 1 < bytes.len() { bytes[at + 1] } else { 0 };
    let mut end = at;
    match (bytes[at], next) {
        (quote @ (b'\'' | b'"' | b'`'), _) => {
            // A doubled quote is two quoted texts side by side.
            end += 1;
            while end < bytes.len() && bytes[end] != quote {
                end += 1;
            }
            end += 1;
        }
        (b'-', b'-') => {
            while end < bytes.len() && bytes[end] != b'\n' {
                end += 1;
            }
        }
        (b'/', b'*') => {
            end += 3;
            while end < bytes.len() && !(bytes[end - 1] == b'*' && bytes[end] == b'/') {
                end += 1;
            }
            end += 1;
        }
        // A byte order mark, with which some editors begin a file.
        (0xef, 0xbb) => end += 3,
        _ => {
            while end < bytes.len() && bytes[end].is_ascii_whitespace() {
                end += 1;
            }
        }
    }
    if end < bytes.len() { end } else { bytes.len() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_must_match_the_values() {
        let check = |sql, values| check_query(sql, values).err().unwrap_or("fine");
        assert_eq!(check("select 1", 0), "fine");
        assert_eq!(check("select $2 + $1 + $1", 2), "fine");
        assert_eq!(
            check("select $1::text, a->>'$2', \"$3\" -- $4\n /* $5 */ from a;\n-- end", 1),
            "fine"
        );
        assert!(check("select $1, $2", 1).contains("no matching value"));
        assert!(check("select $0", 1).contains("no matching value"));
        assert!(check("select $1, $3", 3).contains("without a placeholder"));
        assert!(check("select '$1'", 1).contains("without a placeholder"));
        assert!(check("select ?", 1).contains("in place of `?`"));
        assert!(check("select :name", 1).contains("in place of names"));
        assert!(check("select 1; select 2", 0).contains("more than one statement"));
    }

    #[test]
    fn the_first_word_says_whether_a_statement_reads_or_writes() {
        for sql in ["select 1", "  -- first\n SELECT 1", "/**/With a as (select 1) select * from a"]
        {
            assert_eq!(check_query(sql, 0), Ok(()), "{sql}");
        }
        for sql in
            ["", "pragma query_only = off", "selection", "'select'", "attach 'x' as y", "begin"]
        {
            assert!(check_query(sql, 0).is_err(), "{sql}");
        }
        assert_eq!(checked_statement("Insert into a values (1)", 0), "Insert into a values (1)");
        for sql in ["commit", "select 1", "create table a (b)", "drop table a", "vacuum"] {
            assert!(std::panic::catch_unwind(|| checked_statement(sql, 0)).is_err(), "{sql}");
        }
    }

    #[test]
    fn a_schema_is_the_same_in_another_layout_and_another_with_other_words() {
        let schema = "create table a (b text default 'x  y');\n";
        let saved = "\u{feff}-- The sales.\r\ncreate  table a\r\n\t(b text /* b */ default 'x  y');\r\n\r\n";
        assert_eq!(schema_hash(schema), schema_hash(saved));
        for other in
            ["create table a (c text default 'x  y');", "create table a (b text default 'x y');"]
        {
            assert_ne!(schema_hash(schema), schema_hash(other));
        }
    }
}
