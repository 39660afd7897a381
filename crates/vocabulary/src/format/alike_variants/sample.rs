//! A made-up value, which grows at its end.

use super::reading::Complaint;

/// The name of a part that is no field, and a text that names no variant.
pub(super) const ANY_KEY: &str = "?";

const LONG_TEXT: &str = match str::from_utf8(&[b'a'; 4097]) {
    Ok(text) => text,
    Err(_) => "",
};

/// Values of the common types, and of the ends of their ranges.
pub(super) const SCALARS: [Sample; 14] = [
    Sample::Unit,
    Sample::Text("a"),
    Sample::Text(""),
    Sample::Text("1"),
    Sample::Text("00000000-0000-4000-8000-000000000000"),
    Sample::Text("2026-01-01"),
    Sample::Text("2026-01-01T00:00:00Z"),
    Sample::Text(LONG_TEXT),
    Sample::Bool,
    Sample::Integer(0),
    Sample::Integer(1),
    Sample::Integer(-1),
    Sample::Integer(i64::MAX),
    Sample::Fraction,
];

#[derive(Clone, Debug)]
pub(super) enum Sample {
    /// What no type accepts: this many newtypes within each other.
    Hole(u8),
    Unit,
    Bool,
    Integer(i64),
    Fraction,
    Text(&'static str),
    Nested(Kind, Vec<(&'static str, Sample)>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// An option or a newtype.
    Wrapper,
    List,
    /// Also a struct, or a variant with its content.
    Map,
}

impl Sample {
    pub(super) const HOLE: Self = Self::Hole(8);
    pub(super) const EMPTY_LIST: Self = Self::Nested(Kind::List, Vec::new());
    pub(super) const EMPTY_MAP: Self = Self::Nested(Kind::Map, Vec::new());

    pub(super) fn with_hole(kind: Kind, name: &'static str) -> Self {
        Self::Nested(kind, vec![(name, Self::HOLE)])
    }

    /// The names that lead to the last part.
    pub(super) fn names(&self) -> Vec<&'static str> {
        let mut names = Vec::new();
        let mut part = self;
        while let Self::Nested(_, parts) = part
            && let Some((name, last)) = parts.last()
        {
            names.push(*name);
            part = last;
        }
        names
    }

    pub(super) fn depth(&self) -> usize {
        self.names().len()
    }

    pub(super) fn path(&self) -> String {
        Vec::from_iter(self.names().into_iter().filter(|name| *name != ANY_KEY)).join(".")
    }

    /// A copy with another last part.
    pub(super) fn with_last(&self, part: Self) -> Self {
        let mut copy = self.clone();
        if let Some(last) = copy.last_at(self.depth()) {
            *last = part;
        }
        copy
    }

    /// The copies with one more hole in a map or a list that may have caused `complaint`, each with the depth of that
    /// one. The outermost is first.
    pub(super) fn extensions(&self, complaint: &Complaint) -> Vec<(usize, Self)> {
        self.each_extended(|kind, parts| match (complaint, kind) {
            (Complaint::Lacks(field), Kind::Map) => {
                parts.iter().all(|(name, _)| name != field).then_some(*field)
            }
            (Complaint::Length(len), Kind::List) => (parts.len() == *len).then_some(ANY_KEY),
            _ => None,
        })
    }

    /// As [`extensions`](Self::extensions), for all lists at the end.
    pub(super) fn longer_lists(&self) -> Vec<(usize, Self)> {
        self.each_extended(|kind, _| (kind == Kind::List).then_some(ANY_KEY))
    }

    fn each_extended(
        &self,
        name_in: impl Fn(Kind, &[(&'static str, Self)]) -> Option<&'static str>,
    ) -> Vec<(usize, Self)> {
        let extended = |depth| {
            let mut copy = self.clone();
            let Self::Nested(kind, parts) = copy.last_at(depth)? else { return None };
            parts.push((name_in(*kind, parts)?, Self::HOLE));
            Some((depth, copy))
        };
        (0..=self.depth()).filter_map(extended).collect()
    }

    fn last_at(&mut self, depth: usize) -> Option<&mut Self> {
        (0..depth).try_fold(self, |part, _| match part {
            Self::Nested(_, parts) => parts.last_mut().map(|(_, last)| last),
            _ => None,
        })
    }
}
