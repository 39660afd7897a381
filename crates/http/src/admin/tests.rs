use std::collections::BTreeMap;

use crate::openapi::document::{PROBLEM, Reply, SAGA_ACCEPTED};
use crate::openapi::route_path::path_params;
use crate::schema::built_in::read;
use crate::schema::json::{to_json, visit};

#[test]
fn each_route_declares_the_parameters_of_its_path() {
    for (operation, _) in [super::RESERVED, super::UNRESERVED].into_iter().flat_map(super::each) {
        let declared = operation.params.iter().map(|(name, _)| *name);
        assert!(declared.eq(path_params(operation.path)), "{}", operation.name);
    }
}

#[test]
fn the_file_of_schemas_agrees_with_the_types() {
    let unreserved = super::each(super::UNRESERVED).into_iter().map(|(operation, _)| operation);
    let mut all = vec![PROBLEM, SAGA_ACCEPTED];
    for operation in super::operations().into_iter().chain(unreserved) {
        if let Reply::Named(named) = operation.reply {
            all.push(named);
        }
    }
    let mut schemas = BTreeMap::new();
    for named in &all {
        let derived = (named.derived)();
        assert_eq!(named.name, derived[0].0);
        for (name, schema) in derived {
            let mut schema = to_json(&schema);
            schema.sort_all_objects();
            visit(&mut schema, &mut |part| {
                let fields = part.get("properties").and_then(|fields| fields.as_object());
                for field in fields.into_iter().flat_map(|fields| fields.keys()) {
                    assert!(!field.contains('_'), "`{name}` needs `rename_all` for `{field}`");
                }
            });
            let known = schemas.insert(name.clone(), schema.clone());
            assert!(known.is_none_or(|known| known == schema), "two types are called {name}");
        }
    }
    let lines: Vec<_> = schemas.iter().map(|(name, schema)| format!("{name:?}:{schema}")).collect();
    let current = format!("{{\n{}\n}}\n", lines.join(",\n"));
    if std::env::var_os("UPDATE_MANUAL").is_some() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/src/schema/built_in.json");
        return std::fs::write(path, current).expect("the file is writable");
    }
    assert!(
        include_str!("../schema/built_in.json").lines().eq(current.lines()),
        "the file is outdated: run `UPDATE_MANUAL=1 cargo xtask test crates/http schemas`"
    );
    assert!(
        read(all.iter().map(|named| named.name.to_owned()).collect()).keys().eq(schemas.keys())
    );
}
