//! Names the variants of enums. `openapi-python-client` drops an enum whose variant is an object without a name and
//! has another such object.

use serde_json::{Map, Value};

use crate::request::spelling::is_alike;
use crate::schema::json::{NAMED, alternatives, has_type, list, list_mut, object, properties};

/// Moves each variant of the schema `of` that is an object into a schema of its own.
pub(super) fn name_variants(of: &str, named: &mut Map<String, Value>) {
    let keyword = if named[of]["oneOf"].is_array() { "oneOf" } else { "anyOf" };
    for (index, variant) in alternatives(&named[of]).to_vec().into_iter().enumerate() {
        if !has_type(&variant, "object") && list(&variant, "allOf").is_empty() {
            continue;
        }
        let words =
            label(&variant).unwrap_or("Variant").split(|char: char| !char.is_ascii_alphanumeric());
        let words = words.filter_map(|word| word.split_at_checked(1));
        let wanted =
            words.fold(of.to_owned(), |name, (first, rest)| name + &first.to_uppercase() + rest);
        let numbered = (2_u32..).map(|number| format!("{wanted}{number}"));
        // Generators make one class of names that differ only in case and separators.
        let is_free = |name: &String| !named.keys().any(|taken| is_alike(taken, name));
        let name = [wanted.clone()].into_iter().chain(numbered).find(is_free);
        let name = name.expect("the numbers do not end");
        list_mut(&mut named[of], keyword)[index] = object! { "$ref": format!("{NAMED}{name}") };
        named.insert(name, variant);
    }
}

/// The value of the tag, or else the first field, which is the only one with an external tag.
fn label(variant: &Value) -> Option<&str> {
    let fields = || list(variant, "allOf").iter().chain([variant]).flat_map(properties);
    let tag = fields().find(|(_, field)| list(field, "enum").len() == 1);
    tag.and_then(|(_, tag)| tag["enum"][0].as_str()).or_else(|| Some(fields().next()?.0.as_str()))
}
