//! Splits a query into its `order by` and the rest, so that it can be read in pages.

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::varying::tokens;

/// A query that ends with an `order by`.
pub(in crate::table) struct OrderedQuery<'a> {
    /// The text before `order by`.
    pub(in crate::table) unordered: &'a str,
    pub(in crate::table) order: Vec<SortColumn<'a>>,
    /// A hash of the text from its `from` on. Blanks, comments and further selected columns do not change it.
    pub(in crate::table) hash: u64,
}

/// One term of an `order by`.
pub(in crate::table) struct SortColumn<'a> {
    /// The name of the column in the result, with its quotes if it has some.
    pub(in crate::table) name: &'a str,
    /// The name after `collate`, as it is written.
    pub(in crate::table) collation: Option<&'a str>,
    pub(in crate::table) is_descending: bool,
    /// True for `nulls last`, false for `nulls first`, and none if the database decides.
    pub(in crate::table) nulls_last: Option<bool>,
}

impl<'a> OrderedQuery<'a> {
    /// Parses `sql`. The error says how to write it.
    pub(in crate::table) fn parse(sql: &'a str) -> Result<Self, String> {
        let mut all = tokens(sql);
        all.pop_if(|last| *last == ";");
        let Some(order_at) = find(&all, &["order", "by"]) else {
            return Err("it has no `order by`: end it with one, such as `order by at, id`".into());
        };
        let (query, order) = all.split_at(order_at);
        if ["limit", "offset", "fetch"].iter().any(|word| find(order, &[word]).is_some()) {
            return Err("it has a limit or an offset: end it with its `order by`".into());
        }
        if find(query, &["distinct", "on"]).is_some() {
            return Err("its `distinct on` depends on the order: move that into a subquery".into());
        }

        let select_at = find(query, &["select"]).map_or(0, |at| at + 1);
        let from_at = find_from(query).max(select_at);
        let mut selected = &query[select_at..from_at];
        if selected.first().is_some_and(|word| same(&[word], &["distinct"])) {
            selected = &selected[1..];
        }
        let selected = split_at_commas(selected);

        let terms = split_at_commas(&order[2..]);
        let columns = terms.into_iter().map(|term| SortColumn::parse(sql, term, &selected));
        let unordered = &sql[..place_in(sql, order[0])];
        let hash =
            all[from_at..].iter().fold(0, |seed, token| xxh3_64_with_seed(token.as_bytes(), seed));
        Ok(Self { unordered, order: columns.collect::<Result<_, _>>()?, hash })
    }
}

impl<'a> SortColumn<'a> {
    /// Parses a term of `sql`, such as `orders.at desc`. `selected` has the tokens of each selected column.
    fn parse(sql: &'a str, mut term: &[&'a str], selected: &[&[&'a str]]) -> Result<Self, String> {
        let mut take_end = |words: &[&str]| {
            let (rest, end) = term.split_at(term.len().saturating_sub(words.len()));
            let is_there = same(end, words);
            if is_there {
                term = rest;
            }
            is_there
        };
        let nulls_last = if take_end(&["nulls", "last"]) {
            Some(true)
        } else if take_end(&["nulls", "first"]) {
            Some(false)
        } else {
            None
        };
        let is_descending = !take_end(&["asc"]) && take_end(&["desc"]);

        // The `collate` may be a part of the selected column, as in `name collate nocase as sorted`.
        let mut name = name_in_result(term, selected);
        let mut collation = None;
        if name.is_none()
            && let Some(at) = find_collate(term)
        {
            name = name_in_result(&term[..at], selected);
            collation = Some(as_written(sql, &term[at + 1..]));
        }
        let name = name.ok_or_else(|| {
            format!(
                "it is ordered by `{}`, which is no name of a selected column: select that `as` a name, \
                 and order by the name",
                as_written(sql, term)
            )
        })?;
        Ok(Self { name, collation, is_descending, nulls_last })
    }
}

/// The index of a `collate` that applies to the whole of `term`. In `a = b collate nocase`, it applies only to `b`.
fn find_collate(term: &[&str]) -> Option<usize> {
    let at = find(term, &["collate"])?;
    let is_one_name = |tokens: &[&str]| matches!(tokens, [name] | [_, ".", name] if is_name(name));
    // Of a call such as `lower(name)`, only the name of the function is outermost.
    let value: Vec<_> = outermost(&term[..at]).into_iter().map(|index| term[index]).collect();
    (is_one_name(&value) && is_one_name(&term[at + 1..])).then_some(at)
}

/// The text of `sql` from the first of `tokens` to the last, with its blanks.
fn as_written<'a>(sql: &'a str, tokens: &[&str]) -> &'a str {
    let (Some(first), Some(last)) = (tokens.first(), tokens.last()) else { return "" };
    &sql[place_in(sql, first)..place_in(sql, last) + last.len()]
}

/// A token is a part of `sql`, so its address gives its place.
fn place_in(sql: &str, token: &str) -> usize {
    token.as_ptr().addr() - sql.as_ptr().addr()
}

/// The name under which the query selects `expression`.
fn name_in_result<'a>(expression: &[&'a str], selected: &[&[&'a str]]) -> Option<&'a str> {
    let is_selected = |tokens: &[&str]| selected.iter().any(|column| same(column, tokens));
    let alias = selected.iter().find_map(|column| {
        let (start, rest) = column.split_at_checked(expression.len())?;
        let alias = match rest {
            [alias] => alias,
            [word, alias] if same(&[word], &["as"]) => alias,
            _ => return None,
        };
        (same(start, expression) && is_name(alias)).then_some(*alias)
    });
    match *expression {
        [name] if is_name(name) => {
            // As in SQL, a name means a column of the result before it means a column of a table.
            let is_in_result = selected
                .iter()
                .any(|column| column.last().is_some_and(|last| same(&[last], &[name])));
            if is_in_result { Some(name) } else { alias.or(Some(name)) }
        }
        [table, ".", name] if alias.is_none() && is_name(name) => {
            let is_in_result =
                is_selected(expression) || is_selected(&[table, ".", "*"]) || is_selected(&["*"]);
            is_in_result.then_some(name)
        }
        // A number is the place of a column, and not the expression of `select 1 as one`.
        [] | [_] => None,
        _ => alias,
    }
}

fn is_name(token: &str) -> bool {
    token.starts_with(|first: char| first.is_alphabetic() || matches!(first, '_' | '"' | '`'))
}

/// True if the tokens differ at most in their case.
fn same(left: &[&str], right: &[&str]) -> bool {
    left.len() == right.len()
        && left.iter().zip(right).all(|(left, right)| left.eq_ignore_ascii_case(right))
}

/// The indexes of the tokens that are outside of all parentheses and brackets.
fn outermost(tokens: &[&str]) -> Vec<usize> {
    let mut depth = 0_usize;
    let mut indexes = Vec::new();
    for (index, token) in tokens.iter().enumerate() {
        match *token {
            "(" | "[" => depth += 1,
            ")" | "]" => depth = depth.saturating_sub(1),
            _ if depth == 0 => indexes.push(index),
            _ => {}
        }
    }
    indexes
}

/// The index of the first `words` outside of all parentheses.
fn find(tokens: &[&str], words: &[&str]) -> Option<usize> {
    let is_at = |at: &usize| tokens.get(*at..at + words.len()).is_some_and(|run| same(run, words));
    outermost(tokens).into_iter().find(is_at)
}

/// The index at which the selected columns end. The `from` of `a is distinct from b` is within a column.
fn find_from(tokens: &[&str]) -> usize {
    let is_clause = |at: &usize| {
        *at > 0 && same(&[tokens[*at]], &["from"]) && !same(&[tokens[at - 1]], &["distinct"])
    };
    outermost(tokens).into_iter().find(is_clause).unwrap_or(tokens.len())
}

fn split_at_commas<'t, 'a>(tokens: &'t [&'a str]) -> Vec<&'t [&'a str]> {
    let mut parts = Vec::new();
    let mut start = 0;
    for at in outermost(tokens) {
        if tokens[at] == "," {
            parts.push(&tokens[start..at]);
            start = at + 1;
        }
    }
    parts.push(&tokens[start..]);
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(sql: &str) -> Result<Vec<&str>, String> {
        Ok(OrderedQuery::parse(sql)?.order.iter().map(|column| column.name).collect())
    }

    #[test]
    fn the_order_is_found_under_the_names_of_the_result() {
        for (sql, expected) in [
            ("select * from a ORDER BY at DESC, \"Id\" asc; -- order by x", ["at", "\"Id\""]),
            ("select a.*, b.n from a, b order by a.at nulls last, b.n", ["at", "n"]),
            ("select a.at as time, max(b, c) top from a order by a.at, max(b, c)", ["time", "top"]),
            ("select distinct a as b, b as a, c as d from t order by a, c", ["a", "d"]),
            (
                "with w as (select 1 order by 1 limit 1) select w.x, y from w order by w.x, y",
                ["x", "y"],
            ),
        ] {
            assert_eq!(names(sql), Ok(expected.to_vec()), "{sql}");
        }
    }

    #[test]
    fn a_query_that_cannot_be_paged_is_refused_with_the_cause() {
        for (sql, cause) in [
            ("select (select 1 order by a), 'order by a' from t", "no `order by`"),
            ("select a from t order by a limit 5", "a limit"),
            ("select a from t order by 1", "ordered by `1`"),
            ("select a from t order by", "ordered by ``"),
            ("select a from t order by lower(a)", "ordered by `lower(a)`"),
            (
                "select a from t order by case when a > 1 then 'x' end desc, a",
                "`case when a > 1 then 'x' end`, which is no name of a selected column: select that `as` a name",
            ),
            ("select a from t order by lower(a) collate nocase", "by `lower(a) collate nocase`"),
            ("select a = b as c from t order by a = b collate nocase", "by `a = b collate nocase`"),
            ("select a from t order by a collate nocase || b", "by `a collate nocase || b`"),
            ("select t.id from t, u order by u.id", "ordered by `u.id`"),
            ("select distinct on (a) a, b from t order by a, b", "`distinct on`"),
        ] {
            let error = names(sql).expect_err(sql);
            assert!(error.contains(cause), "{error}");
        }
    }
}
