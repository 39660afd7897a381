//! Finds SQL that reads what earlier statements have left in the connection, as `last_insert_rowid()` does. That is
//! the same in each run only if a statement of the same event has left it.

/// What one statement reads from its connection, and what it is sure to leave there.
#[derive(Clone, Copy)]
pub(super) struct ConnectionUse {
    /// The function that reads the last id.
    reads_id: Option<&'static str>,
    reads_count: bool,
    sets: Known,
}

/// What the statements of one event or trigger have set so far.
#[derive(Clone, Copy, Default)]
pub(super) struct Known {
    id: bool,
    count: bool,
}

impl Known {
    /// Adds the next statement, and names its function that reads something unknown.
    pub(super) fn add(&mut self, next: ConnectionUse) -> Option<&'static str> {
        let id = next.reads_id.filter(|_| !self.id);
        let count = (next.reads_count && !self.count).then_some("changes");
        self.id |= next.sets.id;
        self.count |= next.sets.count;
        id.or(count)
    }
}

impl ConnectionUse {
    pub(super) fn of(schema: &str, sql: &str) -> Self {
        Self::of_tokens(&tokens(&schema.to_ascii_lowercase()), &tokens(&sql.to_ascii_lowercase()))
    }

    fn of_tokens(schema: &[&str], statement: &[&str]) -> Self {
        // A table may have such a name too.
        let calls = |name| has(statement, &[name, "(", ")"]);
        let reads_id = ["last_insert_rowid", "lastval"].into_iter().find(|it| calls(*it));
        let reads_id = reads_id.or(has(statement, &["currval", "("]).then_some("currval"));
        let outer = outside_parentheses(statement);
        let writes = outer.iter().any(|it| ["into", "update", "delete"].contains(it));
        let sets = Known {
            id: inserted_table(&outer).is_some_and(|table| gives_ids(schema, table)),
            count: writes && outer.first() != Some(&"create"),
        };
        Self { reads_id, reads_count: calls("changes"), sets }
    }
}

/// Names the first function that reads something unknown in a trigger, a default or a view.
pub(super) fn unknown_in_schema(schema: &str) -> Option<&'static str> {
    let schema = schema.to_ascii_lowercase();
    let schema = tokens(&schema);
    let mut known = Known::default();
    schema.split(|it| [";", "begin"].contains(it)).find_map(|statement| {
        if statement.first() == Some(&"create") {
            let trigger = statement.windows(4).find(|it| it[..3] == ["after", "insert", "on"]);
            known = Known { id: trigger.is_some_and(|it| gives_ids(&schema, it[3])), count: false };
        }
        known.add(ConnectionUse::of_tokens(&schema, statement))
    })
}

/// The table that gets a row whenever the statement succeeds.
fn inserted_table<'a>(outer: &[&'a str]) -> Option<&'a str> {
    let may_skip = ["ignore", "conflict", "from", "where", "limit", "except", "intersect"];
    if outer.iter().any(|it| may_skip.contains(it)) {
        return None;
    }
    match outer[outer.iter().position(|it| *it == "into")? + 1..] {
        [_, ".", table, ..] | [table, ..] => Some(table),
        [] => None,
    }
}

/// False if `schema` lets a plain insert into `table` keep the former id.
fn gives_ids(schema: &[&str], table: &str) -> bool {
    !schema.split(|it| *it == ";").any(|it| {
        let names = |before| has(it, &[before, table]);
        let keeps = has(it, &["without", "rowid"]) || has(it, &["conflict", "ignore"]);
        let skips = has(it, &["instead", "of"]) || has(it, &["raise", "(", "ignore"]);
        (keeps && (names("table") || names("exists")))
            || (skips && has(it, &["insert", "on", table]))
    })
}

fn has(tokens: &[&str], phrase: &[&str]) -> bool {
    tokens.windows(phrase.len()).any(|it| it == phrase)
}

fn outside_parentheses<'a>(tokens: &[&'a str]) -> Vec<&'a str> {
    let mut depth = 0;
    let outer = tokens.iter().copied().filter(|it| {
        depth += i32::from(*it == "(") - i32::from(*it == ")");
        depth == 0
    });
    outer.collect()
}

/// The words and signs of `sql`, without texts, comments and the quotes of names.
fn tokens(mut sql: &str) -> Vec<&str> {
    let mut tokens = Vec::new();
    while let Some(first) = sql.chars().next() {
        let mut skipped = [("'", "'"), ("--", "\n"), ("/*", "*/")].into_iter();
        if let Some((start, end)) = skipped.find(|it| sql.starts_with(it.0)) {
            sql = sql[start.len()..].split_once(end).map_or("", |it| it.1);
            continue;
        }
        let word = sql.find(|it: char| !it.is_alphanumeric() && it != '_').unwrap_or(sql.len());
        let (token, rest) = sql.split_at(word.max(first.len_utf8()));
        if !first.is_whitespace() && !"\"`[]".contains(first) {
            tokens.push(token);
        }
        sql = rest;
    }
    tokens
}
