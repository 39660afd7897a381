//! Fits the parameters of a path to the key of a stream.

use catga_vocabulary::{Aggregate, EventVisitor, KeyKind, StreamEvent, StreamKey, StreamPlace};

use crate::base::invalid::Invalid;

/// The name and the kind of each field of a key.
type Fields = Vec<(&'static str, KeyKind)>;

/// The keys that the events of an aggregate declare.
struct DeclaredKeys(Vec<Fields>);

/// The name and the kind of each parameter of a path, which are the parts of a key.
pub(crate) struct KeyShape(Vec<(String, KeyKind)>);

/// A key whose parts are written as in the name of its stream.
pub(super) struct Key(Vec<String>);

impl StreamKey for Key {
    fn parts(&self, part: &mut dyn FnMut(&str)) {
        self.0.iter().for_each(|text| part(text));
    }
}

impl EventVisitor for DeclaredKeys {
    fn visit<E: StreamEvent>(&mut self, _: StreamPlace) {
        self.0.push(E::key_fields().iter().map(|(name, field)| (*name, field.kind)).collect());
    }
}

impl KeyShape {
    /// # Errors
    /// When no event of `A` can have a key of these `params`, so that the route would serve nothing, or another stream.
    pub(crate) fn of<A: Aggregate>(params: &[&str]) -> Result<Self, String> {
        let mut keys = DeclaredKeys(Vec::new());
        A::visit_events(&mut keys);
        Self::fit(A::CATEGORY, &keys.0, params)
    }

    fn fit(category: &str, keys: &[Fields], params: &[&str]) -> Result<Self, String> {
        let fitting: Vec<_> = keys.iter().filter(|key| fits(key, params)).collect();
        if fitting.is_empty()
            && let Some(key) = keys.first()
        {
            let names: Vec<_> = key.iter().map(|(name, _)| format!("`{name}`")).collect();
            return Err(format!(
                "the key of `{category}` is {}: the path needs one parameter for each of these fields, in this \
                 order, and no other",
                names.join(", ")
            ));
        }
        let param = |(index, name): (usize, &&str)| {
            let kind = |key: &&Fields| if is_known(key) { key[index].1 } else { KeyKind::Text };
            let mut kinds = fitting.iter().map(kind);
            let agreed = kinds.next().filter(|first| kinds.all(|other| other == *first));
            ((*name).to_owned(), agreed.unwrap_or(KeyKind::Text))
        };
        Ok(Self(params.iter().enumerate().map(param).collect()))
    }

    pub(crate) fn kind_of(&self, param: &str) -> KeyKind {
        self.0.iter().find(|(name, _)| name == param).map_or(KeyKind::Text, |(_, kind)| *kind)
    }

    /// Reads the key from the last of `values`: those of an outer router come first.
    pub(super) fn key(&self, values: &[&str]) -> Result<Key, Invalid> {
        let own = &values[values.len().saturating_sub(self.0.len())..];
        let part = |((name, kind), text): (&(String, KeyKind), &&str)| match kind {
            KeyKind::Integer => {
                integer(text).ok_or_else(|| Invalid::field(name, "must be an integer"))
            }
            KeyKind::Uuid => (text.parse().map(|id: uuid::Uuid| id.to_string()))
                .map_err(|_| Invalid::field(name, "must be a UUID")),
            KeyKind::Text | KeyKind::Unknown => Ok((*text).to_owned()),
        };
        self.0.iter().zip(own).map(part).collect::<Result<_, _>>().map(Key)
    }
}

fn integer(text: &str) -> Option<String> {
    let signed = text.parse().map(|number: i128| number.to_string());
    signed.or_else(|_| text.parse().map(|number: u128| number.to_string())).ok()
}

/// True if each field is one part.
fn is_known(key: &Fields) -> bool {
    !key.is_empty() && key.iter().all(|(_, kind)| *kind != KeyKind::Unknown)
}

/// A parameter may have any name, but not that of another field.
fn fits(key: &Fields, params: &[&str]) -> bool {
    let plain = |name: &str| name.replace(['_', '-'], "").to_lowercase();
    let is_in_place = |(index, param): (usize, &&str)| {
        key.iter().position(|(name, _)| plain(name) == plain(param)).is_none_or(|at| at == index)
    };
    !is_known(key) || key.len() == params.len() && params.iter().enumerate().all(is_in_place)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_uuid_is_read_in_any_spelling() {
        let shape = KeyShape::fit("order", &[vec![("id", KeyKind::Uuid)]], &["order"]);
        let key = shape.expect("it fits").key(&["outer", "0198A7C0000070008000000000000ABC"]).ok();
        assert_eq!(key.expect("a UUID").0, ["0198a7c0-0000-7000-8000-000000000abc"]);
    }

    #[test]
    fn a_key_of_an_unknown_type_fits_any_path() {
        for key in [vec![], vec![("place", KeyKind::Unknown)]] {
            assert!(KeyShape::fit("seat", &[key], &["row", "place"]).is_ok());
        }
    }
}
