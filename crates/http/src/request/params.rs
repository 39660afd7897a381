//! Deserializes the parameters of a path and a query string as the fields of a message.

#[cfg(test)]
mod fuzz;
pub(crate) mod param_value;

use std::borrow::Cow;
use std::collections::BTreeSet;

use catga_host::without_mark;
use serde_json::Value;

use self::param_value::{Param, ParamValue};
use crate::base::invalid::Invalid;
use crate::request::fields::Fields;
use crate::request::message::json_with_params::is_same;
use crate::request::query_string::not_utf8;

/// The parameters of a request, from the path and the query string.
#[derive(Clone)]
pub(crate) struct Params<'a> {
    pub(super) fields: &'a Fields,
    /// Sorted by name. Only lists and unknown parameters have more than one text.
    pub(crate) given: Vec<Param<'a>>,
    /// True if there is no body: a missing list is empty then.
    pub(crate) is_query: bool,
    /// True if the body may have fields that the message lacks.
    pub(crate) ignores_unknown_fields: bool,
    /// The names of the fields that the server filled from the credential.
    filled: Vec<&'a str>,
    /// The names of the fields that the server set to null, since the request has no credential.
    pub(super) nulls: Vec<&'a str>,
    /// The name of the field that a precondition has set.
    pub(crate) of_precondition: Option<&'a str>,
    /// The query string, if it may have a parameter that is not UTF-8.
    doubtful: Option<&'a str>,
}

impl<'a> Params<'a> {
    /// The parameters of a query: a list has one for each item, and none if it is empty (OpenAPI's `form`
    /// with `explode`). Adds a field with two different values to `invalid`.
    pub(crate) fn of_query(
        fields: &'a Fields,
        path: Vec<Param<'a>>,
        query: &'a str,
        invalid: &mut Vec<Invalid>,
    ) -> Self {
        let mut given = path;
        for pair in query.split('&') {
            let Some((name, text)) = form_urlencoded::parse(pair.as_bytes()).next() else {
                continue;
            };
            let name = fields.list_name(&name).map_or(name, Cow::Borrowed);
            // An HTML form also sends the fields that the user has left blank. A bare `?paid` may mean more.
            let is_absent = text.is_empty() && pair.ends_with('=') && fields.may_be_blank(&name);
            if !is_absent {
                given.push((name, text));
            }
        }
        let is_replaced = |text: &str| text.contains(char::REPLACEMENT_CHARACTER);
        let is_doubtful = given.iter().any(|(name, text)| is_replaced(name) || is_replaced(text));
        given.sort_by(|(name, _), (other, _)| name.cmp(other));
        given.dedup_by(|(name, text), (known, first)| {
            if name != known || !fields.is_single(name) {
                return false;
            }
            if text != first {
                let detail = format!("is given twice, as `{first}` and as `{text}`");
                invalid.push(Invalid::field(&**name, detail));
            }
            true
        });
        Self {
            fields,
            given,
            is_query: true,
            ignores_unknown_fields: false,
            filled: Vec::new(),
            nulls: Vec::new(),
            of_precondition: None,
            doubtful: is_doubtful.then_some(query),
        }
    }

    /// The parameters of a command, which are all in the path.
    pub(crate) fn of_command(fields: &'a Fields, given: Vec<Param<'a>>) -> Self {
        Self {
            fields,
            given,
            is_query: false,
            ignores_unknown_fields: false,
            filled: Vec::new(),
            nulls: Vec::new(),
            of_precondition: None,
            doubtful: None,
        }
    }

    /// Adds an error for each field of a command in `query`, unless the path or the body has the same value.
    /// A field in another spelling is returned instead.
    #[cold]
    pub(crate) fn reject_fields_in(
        &self,
        query: &str,
        body: &[u8],
        invalid: &mut Vec<Invalid>,
    ) -> Option<Invalid> {
        let mut misspelt = None;
        let mut json: Option<Value> = None;
        let mut rejected = Vec::new();
        for (given, text) in form_urlencoded::parse(query.as_bytes()) {
            let Some(name) = self.fields.meant_by(&given) else { continue };
            let json = json.get_or_insert_with(|| {
                serde_json::from_slice(without_mark(body)).unwrap_or_default()
            });
            let is_repeated = self.get(name) == Some(&text) || has(&json[name], &text);
            if is_repeated && !self.is_filled(name) {
                continue;
            }
            if given != name.as_str() && given.strip_suffix("[]") != Some(name.as_str()) {
                let detail = format!("is in the query string, and does not set the field `{name}`");
                misspelt = Some(Invalid::field(given, detail));
            } else if !rejected.contains(&name) {
                rejected.push(name);
            }
        }
        let why =
            "is in the query string, but this route takes its fields from the path and the body";
        invalid.extend(rejected.into_iter().map(|name| {
            if self.is_filled(name) { Invalid::filled(name) } else { Invalid::field(name, why) }
        }));
        misspelt
    }

    /// Adds an error for each parameter that is not UTF-8 and that the message has read. `ignored` names those that
    /// serde has skipped, since the schema lacks aliases.
    pub(crate) fn reject_not_utf8(&self, ignored: &[Invalid], invalid: &mut Vec<Invalid>) {
        let Some(query) = self.doubtful else { return };
        let ignored: BTreeSet<_> =
            ignored.iter().filter_map(|unknown| unknown.field.as_deref()).collect();
        for name in not_utf8(query).collect::<BTreeSet<_>>() {
            let name = self.fields.list_name(&name).unwrap_or(&name);
            if self.fields.takes(name) || !(self.has_flattened() || ignored.contains(name)) {
                invalid.push(Invalid::not_utf8(name));
            }
        }
    }

    /// Sets a server-filled field. Adds an error to `invalid` if the client also sent it.
    pub(crate) fn fill(&mut self, name: &'a str, text: &'a str, invalid: &mut Vec<Invalid>) {
        self.refuse(name, invalid);
        let at = self.given.partition_point(|(known, _)| &**known < name);
        self.given.insert(at, (name.into(), text.into()));
        self.filled.push(name);
    }

    /// As [`fill`](Self::fill), with null. Leaving the field out would admit its alias, or give it its default.
    pub(crate) fn fill_null(&mut self, name: &'a str, invalid: &mut Vec<Invalid>) {
        self.refuse(name, invalid);
        self.nulls.push(name);
    }

    /// Replaces what the client has sent as `name` by an error.
    fn refuse(&mut self, name: &str, invalid: &mut Vec<Invalid>) {
        if self.get(name).is_some() {
            invalid.push(Invalid::filled(name));
            self.given.retain(|(known, _)| known != name);
        }
    }

    /// Sets a field to the version of a precondition. The body may repeat it.
    pub(crate) fn expect_version(&mut self, name: &'a str, version: &'a str) {
        self.given.push((name.into(), version.into()));
        self.of_precondition = Some(name);
    }

    pub(crate) fn is_filled(&self, name: &str) -> bool {
        self.filled.contains(&name) || self.nulls.contains(&name)
    }

    /// The text of the field `name`, if it is given.
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        let found = self.given.iter().find(|(known, _)| known == name);
        found.map(|(_, text)| &**text)
    }

    /// The parameter at `index` of a command.
    pub(crate) fn at(&self, index: usize) -> Option<(&str, ParamValue<'_>)> {
        let Some((name, text)) = self.given.get(index) else {
            return Some((self.nulls.get(index - self.given.len())?, ParamValue::NULL));
        };
        Some((name, ParamValue::one(self.fields, name, text)))
    }

    /// Each parameter with all its texts.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, ParamValue<'_>)> {
        let given = self.given.chunk_by(|(name, _), (other, _)| name == other);
        let given = given.map(|given| (&*given[0].0, given));
        let lists = self.fields.required_lists();
        let empty = lists
            .filter(|name| self.is_query && self.get(name).is_none())
            .map(|name| (name, &[][..]));
        let nulls = self.nulls.iter().map(|name| (*name, ParamValue::NULL));
        let texts = given.chain(empty);
        nulls.chain(texts.map(|(name, given)| (name, ParamValue::all(self.fields, name, given))))
    }

    /// The parameters that the schema of the message does not have.
    pub(crate) fn unknown(&self) -> impl Iterator<Item = (&str, ParamValue<'_>)> {
        self.iter().filter(|(name, _)| !self.fields.takes(name))
    }

    /// True if each field of a body is ignored, since the message has none.
    pub(crate) fn ignores_all_fields(&self) -> bool {
        self.ignores_unknown_fields && self.fields.is_closed() && self.fields.by_name.is_empty()
    }

    /// True if serde does not report unknown parameters.
    pub(crate) fn has_flattened(&self) -> bool {
        self.fields.has_flattened
    }
}

/// True if `value` or one of its items is what `text` says.
fn has(value: &Value, text: &str) -> bool {
    match value {
        Value::Array(items) => items.iter().any(|item| has(item, text)),
        Value::Number(number) if number.is_f64() => number.as_f64() == text.parse().ok(),
        _ => is_same(value, text),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::has;

    #[test]
    fn a_query_string_may_repeat_an_item_or_a_number_of_the_body() {
        assert!(has(&json!(["a", "b"]), "b") && has(&json!(1.5), "1.50"));
        assert!(!has(&json!(["a"]), "b") && !has(&json!(1.5), "1.51"));
    }
}
