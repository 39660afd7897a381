//! The schemas of our own replies. They are the same in each program, so only a test compiles their `ToSchema`. It
//! writes them to `built_in.json`.

use std::collections::BTreeMap;

use serde_json::value::RawValue;
use serde_json::{Map, Value};

use super::json::{name_in, visit};

/// One of the schemas in the file.
#[derive(Clone, Copy)]
pub(crate) struct Named {
    pub(crate) name: &'static str,
    #[cfg(test)]
    pub(crate) derived: fn() -> super::json::Schemas,
}

/// The [`Named`] of a type, which has this name in the document. A list, such as `Page<Lease>`, can have any name.
/// Only tests use the type, so write its path if the file has no other use for it.
macro_rules! named {
    ($list:ident<$item:ty>, $name:literal) => {
        $crate::schema::built_in::Named {
            name: $name,
            #[cfg(test)]
            derived: || {
                let list = ($name.to_owned(), <$list<$item> as utoipa::PartialSchema>::schema());
                [vec![list], $crate::schema::built_in::derived::<$item>()].concat()
            },
        }
    };
    ($type:ty, $name:literal) => {
        $crate::schema::built_in::Named {
            name: $name,
            #[cfg(test)]
            derived: $crate::schema::built_in::derived::<$type>,
        }
    };
}
pub(crate) use named;

/// The `wanted` schemas, with those that they refer to.
pub(crate) fn read(mut wanted: Vec<String>) -> Map<String, Value> {
    let all: BTreeMap<String, &RawValue> =
        serde_json::from_str(include_str!("built_in.json")).expect("a test has written the file");
    let mut found = Map::new();
    while let Some(name) = wanted.pop() {
        if !found.contains_key(&name) {
            let mut schema: Value = all[&name].get().parse().expect("it is a part of valid JSON");
            visit(&mut schema, &mut |part| wanted.extend(name_in(part).map(str::to_owned)));
            found.insert(name, schema);
        }
    }
    // In case the program enables `preserve_order`.
    found.sort_keys();
    found
}

#[cfg(test)]
pub(crate) fn derived<T: utoipa::ToSchema>() -> super::json::Schemas {
    let mut schemas = vec![(T::name().into_owned(), T::schema())];
    T::schemas(&mut schemas);
    schemas
}
