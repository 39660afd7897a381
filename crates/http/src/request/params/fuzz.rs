use std::collections::BTreeSet;
use std::sync::LazyLock;

use catga_fuzz::Choices;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::Params;
use super::param_value::ParamsDeserializer;
use crate::request::fields::Fields;
use crate::schema::type_schema::{TypeSchema, Usage};

#[derive(Debug, PartialEq, Serialize, Deserialize, ToSchema)]
struct Search {
    texts: Vec<String>,
    numbers: Option<Vec<i64>>,
    #[serde(flatten)]
    part: Part,
}

#[derive(Debug, PartialEq, Serialize, Deserialize, ToSchema)]
struct Part {
    count: u64,
    is_new: Option<bool>,
    price: f64,
    name: String,
    sizes: BTreeSet<u8>,
}

fn search(choices: &mut Choices<'_>) -> Search {
    Search {
        texts: (0..choices.below(4)).map(|_| choices.text(9)).collect(),
        // An empty list has the same query string as a missing one.
        numbers: match choices.below(4) {
            0 => None,
            count => Some((0..count).map(|_| choices.number() as i64).collect()),
        },
        part: Part {
            count: choices.number(),
            is_new: choices.flip().then(|| choices.flip()),
            price: choices.number() as f64 / 3.0,
            name: choices.text(9),
            sizes: (0..choices.below(4)).map(|_| choices.byte()).collect(),
        },
    }
}

/// Serializes as OpenAPI describes it: `form` with `explode`.
fn query_string(search: &Search) -> String {
    let mut query = form_urlencoded::Serializer::new(String::new());
    let value = serde_json::to_value(search).expect("it is JSON");
    for (name, value) in value.as_object().expect("it has fields") {
        let texts = match value {
            serde_json::Value::Array(items) => items.iter().collect(),
            serde_json::Value::Null => Vec::new(),
            one => vec![one],
        };
        for text in texts {
            let text = text.as_str().map_or_else(|| text.to_string(), ToOwned::to_owned);
            query.append_pair(name, &text);
        }
    }
    query.finish()
}

#[test]
fn a_query_string_is_read_as_openapi_describes_it() {
    static FIELDS: LazyLock<Fields> =
        LazyLock::new(|| Fields::of(&TypeSchema::of::<Search>(Usage::Other)));
    let read = |query: &str| {
        let mut invalid = Vec::new();
        let params = Params::of_query(&FIELDS, Vec::new(), query, &mut invalid);
        (Search::deserialize(ParamsDeserializer(params.iter())), invalid)
    };
    catga_fuzz::target!(5_000, 256, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let search = search(&mut choices);
        let query = query_string(&search);
        let (found, invalid) = read(&query);
        assert_eq!((found.expect(&query), invalid), (search, vec![]), "{query}");
        let mut changed = query.into_bytes();
        choices.change(&mut changed);
        drop(read(&String::from_utf8_lossy(&changed)));
    });
}
