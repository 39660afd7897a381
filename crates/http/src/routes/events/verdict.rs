//! Tells from the reply of a query whether `events_if` admits a reader, and refuses replies of which it cannot tell.

use std::any::TypeId;

use catga_core::{NoError, Query};
use serde_json::Value;
use utoipa::ToSchema;

use crate::routes::endpoint::Doubt;
use crate::schema::json::Schemas;

/// The beginnings of the words by which fields and variants say who may read.
const ACCESS_WORDS: [&str; 19] = [
    "access",
    "admit",
    "allow",
    "authoris",
    "authoriz",
    "denied",
    "deny",
    "disallow",
    "entitle",
    "forbid",
    "grant",
    "member",
    "own",
    "permi",
    "readable",
    "unauthori",
    "verdict",
    "visib",
    "decision",
];

/// Whole words that say so in the name of a flag.
const FLAG_WORDS: [&str; 9] =
    ["can", "may", "ok", "mine", "found", "exists", "success", "blocked", "hidden"];

/// Whole words in the names of the numbers that even an empty page has.
const PAGE_WORDS: [&str; 3] = ["limit", "page", "pages"];

/// The texts by which a reply says no.
const DENIALS: [&str; 7] = ["no", "none", "false", "deny", "denied", "forbidden", "unauthorized"];

/// True for the replies by which queries say that they have found nothing, or that the caller may not.
pub(super) fn says_no<M: Query + ToSchema>(reply: &M::Reply) -> bool {
    // A type with one value, such as `()`, cannot say no.
    if size_of::<M::Reply>() == 0 {
        return false;
    }
    // Only content can fail, such as a map whose keys are no texts.
    let Ok(json) = serde_json::to_value(reply) else { return false };
    if has_other_no::<M>() {
        return is_nothing(&json);
    }
    let query = || serde_json::to_value(M::schema()).unwrap_or_default();
    is_blank(&json) || json.is_object() && only_repeats(&json, &query()["properties"])
}

/// None for `()` and `bool`, which cannot say no in another way.
pub(super) fn doubt<M: Query>() -> Option<Doubt<M>> {
    let is_plain = size_of::<M::Reply>() == 0 || TypeId::of::<M::Reply>() == TypeId::of::<bool>();
    (!is_plain).then_some(Doubt { is_content: is_content::<M>, is_public: is_public::<M> })
}

/// True if a query that could have said no gives the reader and a stranger the same content.
fn is_public<M: Query>(reply: &M::Reply, other: &M::Reply) -> bool {
    let [Ok(reply), Ok(other)] = [reply, other].map(serde_json::to_value) else { return false };
    let is_found = is_option::<M>() || reply.is_array() || has_other_no::<M>() && reply.is_object();
    is_found && reply == other && !has_false(&reply)
}

/// True for a `Some`, a struct or a list. A flag that is named after access has prevented the start.
fn is_content<M: Query>(reply: &M::Reply) -> bool {
    serde_json::to_value(reply).is_ok_and(|it| is_option::<M>() || it.is_object() || it.is_array())
}

fn has_false(json: &Value) -> bool {
    match json {
        Value::Array(items) => items.iter().any(has_false),
        Value::Object(fields) => fields.values().any(has_false),
        other => *other == Value::Bool(false),
    }
}

fn is_option<M: Query>() -> bool {
    serde_json::from_str::<M::Reply>("null").is_ok()
}

/// True for a struct that is blank, apart from the fields that repeat the `query` or describe a page.
fn only_repeats(reply: &Value, query: &Value) -> bool {
    let is_paging = |name: &str| words(name).iter().any(|it| PAGE_WORDS.contains(&&**it));
    let fields = reply.as_object().into_iter().flatten();
    let own = fields.filter(|(name, value)| {
        !(query.get(name).is_some() || value.is_number() && is_paging(name))
    });
    let mut own = own.map(|(_, value)| value);
    // A flag alone is content, such as `paid`.
    own.clone().any(|value| !value.is_boolean()) && own.all(is_blank)
}

/// True if the query can say no by a rejection or by `None`.
fn has_other_no<M: Query>() -> bool {
    TypeId::of::<M::Error>() != TypeId::of::<NoError>() || is_option::<M>()
}

/// True for `null`, `false`, a denial, and an empty list, map or page.
fn is_nothing(json: &Value) -> bool {
    match json {
        Value::Null | Value::Bool(false) => true,
        Value::String(text) => DENIALS.iter().any(|it| text.eq_ignore_ascii_case(it)),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.iter().all(|(name, value)| {
            matches!(&**name, "items" | "next") && fields.len() == 2 && is_nothing(value)
        }),
        _ => false,
    }
}

/// As [`is_nothing`], and true for `0`, an empty text, and any reply that consists of such values.
fn is_blank(json: &Value) -> bool {
    match json {
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) if text.is_empty() => true,
        Value::Array(items) => items.iter().all(is_blank),
        Value::Object(fields) => fields.values().all(is_blank),
        other => is_nothing(other),
    }
}

/// Why the reply of `M` may say no in a way that [`says_no`] cannot know.
pub(super) fn unclear_reply<M: Query<Reply: ToSchema> + ToSchema>() -> Option<String> {
    let query = serde_json::to_value(M::schema()).unwrap_or_default();
    let is_echo = |name: &str| !has_other_no::<M>() && !query["properties"][name].is_null();
    unclear::<M::Reply>(&is_echo)
}

/// `is_echo` is true for the fields that only repeat the query.
fn unclear<Reply: ToSchema>(is_echo: &dyn Fn(&str) -> bool) -> Option<String> {
    let mut named = Schemas::new();
    Reply::schemas(&mut named);
    let json = |schema| serde_json::to_value(schema).unwrap_or_default();
    let named = Named(named.into_iter().map(|(name, schema)| (name, json(schema))).collect());
    named.unclear(&json(Reply::schema()), is_echo, DEPTH_MAX)
}

/// How many wrappers are searched. A type may contain itself.
const DEPTH_MAX: u32 = 8;

/// The schemas that a reply refers to, by their names.
struct Named(Vec<(String, Value)>);

impl Named {
    fn unclear(
        &self,
        schema: &Value,
        is_echo: &dyn Fn(&str) -> bool,
        depth: u32,
    ) -> Option<String> {
        let (schema, depth) = (self.content(schema), depth.checked_sub(1)?);
        if is_enum(schema) {
            return Some("a variant".to_owned());
        }
        let fields = self.fields(schema, depth);
        let is_choice =
            |field: &Value| is_flag(self.content(field)) || is_enum(self.content(field));
        let is_about_access = |name: &str, field: &Value| {
            let field = self.content(field);
            words(name).iter().any(|word| {
                ACCESS_WORDS.iter().any(|it| word.starts_with(it))
                    || is_flag(field) && FLAG_WORDS.contains(&&**word)
            }) || has_grant(field)
        };
        if let Some((name, _)) =
            fields.iter().find(|(name, field)| is_choice(field) && is_about_access(name, field))
        {
            return Some(format!("its field `{name}`"));
        }
        // A reply that need not have any content of its own.
        let own = fields.iter().filter(|(name, _)| !is_echo(name));
        let is_remark = |name: &str| ["reason", "message", "why", "error"].contains(&name);
        let has_echo = own.clone().count() < fields.len();
        let is_content = |(name, field): &(&str, &Value)| {
            !is_optional(field) && !is_remark(name) && (has_echo || !is_choice(field))
        };
        match (own.clone().next(), &fields[..]) {
            (Some((name, _)), _) if !own.clone().any(is_content) => {
                Some(format!("its field `{name}`"))
            }
            (_, [(_, only)]) => self.unclear(only, is_echo, depth),
            _ => None,
        }
    }

    /// The fields of a struct, with those of flattened ones.
    fn fields<'a>(&'a self, schema: &'a Value, depth: u32) -> Vec<(&'a str, &'a Value)> {
        let own = schema["properties"].as_object().into_iter().flatten();
        let parts = schema["allOf"].as_array().into_iter().flatten().filter(|_| depth > 0);
        let flattened = parts.flat_map(|part| self.fields(self.content(part), depth - 1));
        own.map(|(name, field)| (&**name, field)).chain(flattened).collect()
    }

    /// Follows references, and leaves out `Option`s.
    fn content<'a>(&'a self, mut schema: &'a Value) -> &'a Value {
        for _ in 0..DEPTH_MAX {
            let name = schema["$ref"].as_str().and_then(|path| path.rsplit('/').next());
            let named = self.0.iter().find(|(it, _)| Some(&**it) == name);
            schema = match (named, schema["oneOf"].as_array().map(Vec::as_slice)) {
                (Some((_, named)), _) => named,
                (_, Some([null, some] | [some, null])) if null["type"] == "null" => some,
                _ => break,
            };
        }
        schema
    }
}

/// True for an enum with a variant such as `Allowed`.
fn has_grant(schema: &Value) -> bool {
    let all = |key: &str| schema[key].as_array().into_iter().flatten();
    let mut names = all("enum").filter_map(Value::as_str).flat_map(words);
    names.any(|it| ["allow", "allowed", "granted", "forbidden"].contains(&&*it))
        || all("oneOf").any(has_grant)
}

fn has_type(schema: &Value, name: &str) -> bool {
    schema["type"] == name
        || schema["type"].as_array().is_some_and(|all| all.iter().any(|it| it == name))
}

fn is_flag(schema: &Value) -> bool {
    has_type(schema, "boolean")
}

fn is_enum(schema: &Value) -> bool {
    schema["enum"].is_array() || schema["oneOf"].is_array()
}

fn is_optional(schema: &Value) -> bool {
    let variants = schema["oneOf"].as_array().into_iter().flatten();
    variants.chain([schema]).any(|it| has_type(it, "null"))
}

/// The words of a name in any case style, in lowercase.
fn words(name: &str) -> Vec<String> {
    let mut spaced = String::new();
    for (before, letter) in " ".chars().chain(name.chars()).zip(name.chars()) {
        spaced.extend((before.is_lowercase() && letter.is_uppercase()).then_some('_'));
        spaced.push(letter.to_ascii_lowercase());
    }
    spaced.split(['_', '-']).map(str::to_owned).collect()
}

#[cfg(test)]
#[expect(dead_code, reason = "only the schemas are read")]
mod tests {
    use super::*;
    use crate::Paged;

    macro_rules! replies {
        ($($item:item)*) => {$(#[derive(ToSchema)] $item)*};
    }

    replies! {
        enum Plain { Yes, No }
        enum WithReason { Allowed, Denied(String) }
        enum Status { Placed, Denied }
        struct Flagged { id: u32, name: String, is_allowed: bool }
        struct OnlyFlag { fine: bool, reason: String }
        struct Wrapped { answer: Flagged }
        struct Found { id: u32, note: Option<String> }
        struct Order { id: u32, paid: bool }
        struct Loan { sum: u32, status: Status, note: Option<String> }
    }

    fn is_unclear<Reply: ToSchema>() -> bool {
        unclear::<Reply>(&|name| name == "id").is_some()
    }

    #[test]
    fn a_reply_that_may_be_a_verdict_is_unclear() {
        assert!(
            is_unclear::<Plain>() && is_unclear::<Option<Plain>>() && is_unclear::<WithReason>()
        );
        assert!(
            is_unclear::<Flagged>() && is_unclear::<Option<Flagged>>() && is_unclear::<Wrapped>()
        );
        assert!(is_unclear::<OnlyFlag>() && is_unclear::<Found>());
    }

    #[test]
    fn fields_of_the_query_or_of_a_page_are_no_content() {
        use serde_json::json;
        let says_no = |reply| only_repeats(&reply, &json!({"id": {}}));
        assert!(says_no(json!({"id": 7, "lines": []})) && says_no(json!({"id": 7, "cents": 0})));
        assert!(says_no(json!({"items": [], "total": 0, "pageSize": 50, "more": false})));
        assert!(!says_no(json!({"id": 7})) && !says_no(json!({"id": 7, "paid": false})));
        assert!(!says_no(json!({"id": 7, "cents": 5, "lines": []})));
    }

    #[test]
    fn a_reply_with_content_is_clear() {
        assert!(!is_unclear::<Order>() && !is_unclear::<Option<Order>>() && !is_unclear::<Loan>());
        assert!(!is_unclear::<bool>() && !is_unclear::<Option<bool>>() && !is_unclear::<()>());
        assert!(!is_unclear::<Vec<Order>>() && !is_unclear::<Paged<String>>());
    }
}
