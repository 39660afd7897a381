//! Finds SQL that reads a value which earlier statements have left in the database connection.
//!
//! There are two such values: the id of the last inserted row, which `last_insert_rowid()` reads, and the count of
//! changed rows, which `changes()` reads. A value is *known* if a statement of the same event has set it. Otherwise it
//! depends on what the connection did before, and may differ between nodes and in a rebuild.
//!
//! The check does not parse the SQL. It only looks for sequences of words.

/// Which values one statement reads from its connection, and which it is sure to leave there.
#[derive(Clone, Copy)]
pub(super) struct ConnectionUse {
    /// The name of the function with which the statement reads the last id, if it reads that id.
    id_function: Option<&'static str>,
    /// True if the statement reads the count of changed rows.
    reads_count: bool,
    sets: KnownValues,
}

/// Which values of the connection the statements of one event or trigger have set so far.
#[derive(Clone, Copy, Default)]
pub(super) struct KnownValues {
    last_id: bool,
    changed_count: bool,
}

impl KnownValues {
    /// Adds the values that the next `statement` sets. If the statement reads a value that was not known before it,
    /// returns the name of the function that reads the value.
    pub(super) fn check_next(&mut self, statement: ConnectionUse) -> Option<&'static str> {
        let unknown_read = if statement.id_function.is_some() && !self.last_id {
            statement.id_function
        } else if statement.reads_count && !self.changed_count {
            Some("changes")
        } else {
            None
        };

        self.last_id |= statement.sets.last_id;
        self.changed_count |= statement.sets.changed_count;
        unknown_read
    }
}

impl ConnectionUse {
    /// Analyses the statement `sql` of a table with this `schema`.
    pub(super) fn of(schema: &str, sql: &str) -> Self {
        let schema = schema.to_ascii_lowercase();
        let sql = sql.to_ascii_lowercase();
        Self::of_tokens(&tokenize(&schema), &tokenize(&sql))
    }

    fn of_tokens(schema: &[&str], statement: &[&str]) -> Self {
        // The parentheses must match too, since an SQL table may have a name such as `changes`.
        let calls = |function| has_phrase(statement, &[function, "(", ")"]);
        let id_function = ["last_insert_rowid", "lastval"]
            .into_iter()
            .find(|function| calls(*function))
            .or(has_phrase(statement, &["currval", "("]).then_some("currval"));

        // Subqueries do not decide what kind of statement this is.
        let outer = outside_parentheses(statement);
        let writes = outer.iter().any(|token| ["into", "update", "delete"].contains(token));
        let sets = KnownValues {
            last_id: inserted_table(&outer).is_some_and(|table| insert_sets_id(schema, table)),
            changed_count: writes && outer.first() != Some(&"create"),
        };
        Self { id_function, reads_count: calls("changes"), sets }
    }
}

/// Returns the name of the first function that reads an unknown value in a trigger, a default or a view of `schema`.
pub(super) fn unknown_read_in_schema(schema: &str) -> Option<&'static str> {
    let schema = schema.to_ascii_lowercase();
    let schema = tokenize(&schema);

    // Splitting at `begin` separates the head of a trigger from the first statement of its body.
    let mut statements = schema.split(|token| [";", "begin"].contains(token));
    let mut known = KnownValues::default();
    statements.find_map(|statement| {
        if statement.first() == Some(&"create") {
            // Each definition begins without known values. The exception is an `after insert` trigger, where the last
            // id may be that of the row just inserted.
            let trigger =
                statement.windows(4).find(|words| words[..3] == ["after", "insert", "on"]);
            let last_id = trigger.is_some_and(|words| insert_sets_id(&schema, words[3]));
            known = KnownValues { last_id, changed_count: false };
        }
        known.check_next(ConnectionUse::of_tokens(&schema, statement))
    })
}

/// Returns the SQL table into which a statement is sure to insert a row, if it succeeds. `outer` has the statement's
/// tokens outside of parentheses. `None` if the statement is no insert, or may insert nothing, as `insert or ignore`
/// may.
fn inserted_table<'a>(outer: &[&'a str]) -> Option<&'a str> {
    let may_skip = ["ignore", "conflict", "from", "where", "limit", "except", "intersect"];
    if outer.iter().any(|token| may_skip.contains(token)) {
        return None;
    }

    let into_at = outer.iter().position(|token| *token == "into")?;
    match outer[into_at + 1..] {
        // The name may be qualified, as in `main.sales`.
        [_, ".", table, ..] | [table, ..] => Some(table),
        [] => None,
    }
}

/// True if a plain insert into `table` always sets the last id. The `schema` can prevent that, either in the definition
/// of the table or with a trigger that skips the insert.
fn insert_sets_id(schema: &[&str], table: &str) -> bool {
    let keeps_former_id = |definition: &[&str]| {
        let has = |phrase: &[&str]| has_phrase(definition, phrase);
        // The second form is `create table if not exists sales`.
        let defines_table = has(&["table", table]) || has(&["exists", table]);
        let may_make_no_id = has(&["without", "rowid"]) || has(&["conflict", "ignore"]);
        let is_insert_trigger = has(&["insert", "on", table]);
        let may_skip_insert = has(&["instead", "of"]) || has(&["raise", "(", "ignore"]);
        (defines_table && may_make_no_id) || (is_insert_trigger && may_skip_insert)
    };
    !schema.split(|token| *token == ";").any(keeps_former_id)
}

/// True if `tokens` contains the tokens of `phrase` in a row.
fn has_phrase(tokens: &[&str], phrase: &[&str]) -> bool {
    tokens.windows(phrase.len()).any(|window| window == phrase)
}

/// Removes everything in parentheses from `tokens`. Only the closing parenthesis of each outermost pair stays.
fn outside_parentheses<'a>(tokens: &[&'a str]) -> Vec<&'a str> {
    let mut depth = 0;
    let mut outer = Vec::new();
    for &token in tokens {
        match token {
            "(" => depth += 1,
            ")" => depth -= 1,
            _ => {}
        }
        if depth == 0 {
            outer.push(token);
        }
    }
    outer
}

/// Splits `sql` into words and punctuation marks. Leaves out string literals, comments, and the quotes around names.
fn tokenize(mut sql: &str) -> Vec<&str> {
    /// How a string literal and the two kinds of comment begin and end.
    const SKIPPED: [(&str, &str); 3] = [("'", "'"), ("--", "\n"), ("/*", "*/")];

    let mut tokens = Vec::new();
    while let Some(first) = sql.chars().next() {
        if let Some((start, end)) = SKIPPED.into_iter().find(|(start, _)| sql.starts_with(start)) {
            sql = sql[start.len()..].split_once(end).map_or("", |(_, rest)| rest);
            continue;
        }

        // A token is a whole word, or else a single character.
        let ends_word = |character: char| !character.is_alphanumeric() && character != '_';
        let word_len = sql.find(ends_word).unwrap_or(sql.len());
        let (token, rest) = sql.split_at(word_len.max(first.len_utf8()));
        if !first.is_whitespace() && !"\"`[]".contains(first) {
            tokens.push(token);
        }
        sql = rest;
    }
    tokens
}
