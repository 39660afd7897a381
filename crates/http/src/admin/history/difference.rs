//! Compares two states, field by field.

use catga_operator_api::history::Change;
use serde_json::Value;

/// All changes from one state to another, in the order of their paths.
pub(super) fn changes(before: Option<&Value>, after: &Value) -> Vec<Change> {
    let mut changes = Vec::new();
    compare(&mut String::new(), before, Some(after), &mut changes);
    changes
}

/// Adds the changes at `path` and below. The recursion is no deeper than serde's when it serialized the state.
fn compare(
    path: &mut String,
    before: Option<&Value>,
    after: Option<&Value>,
    changes: &mut Vec<Change>,
) {
    let length = path.len();
    let mut below = |name: &str, before, after| {
        path.push('/');
        path.push_str(&name.replace('~', "~0").replace('/', "~1"));
        compare(path, before, after, changes);
        path.truncate(length);
    };
    match (before, after) {
        (Some(Value::Object(before)), Some(Value::Object(after))) => {
            let added = after.keys().filter(|name| !before.contains_key(*name));
            for name in before.keys().chain(added) {
                below(name, before.get(name), after.get(name));
            }
        }
        (Some(Value::Array(before)), Some(Value::Array(after))) => {
            for index in 0..before.len().max(after.len()) {
                below(&index.to_string(), before.get(index), after.get(index));
            }
        }
        _ if before == after => {}
        _ => {
            let before = before.cloned();
            let after = after.cloned();
            changes.push(Change { path: path.clone(), before, after });
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn changes_name_each_place_that_differs() {
        let before =
            json!({"id": 7, "items": [{"sku": "tea", "n": 1}, 5], "a/b": null, "gone": true});
        let after = json!({"id": 7, "items": [{"sku": "tea", "n": 2}], "a/b": [], "new": "x"});
        assert_eq!(
            serde_json::to_value(changes(Some(&before), &after)).expect("JSON"),
            json!([
                {"path": "/a~1b", "before": null, "after": []},
                {"path": "/gone", "before": true},
                {"path": "/items/0/n", "before": 1, "after": 2},
                {"path": "/items/1", "before": 5},
                {"path": "/new", "after": "x"},
            ])
        );
        assert_eq!(changes(Some(&before), &before), []);
        let all = Change { path: String::new(), before: None, after: Some(after.clone()) };
        assert_eq!(changes(None, &after), [all]);
    }
}
