use std::sync::Arc;

/// What an authenticated caller is permitted to do: a set of names such as `orders:ship`. Clones are cheap.
///
/// ```
/// let grants: catga_vocabulary::Grants = ["orders:read", "orders:ship"].into_iter().collect();
/// assert!(grants.contains("orders:ship") && !grants.contains("orders"));
/// ```
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Grants(
    /// Sorted and distinct. None in place of an empty list, which would allocate.
    Option<Arc<[String]>>,
);

impl Grants {
    /// No grants.
    pub const NONE: Self = Self(None);

    /// True if one of the grants has exactly this name.
    pub fn contains(&self, grant: &str) -> bool {
        self.names().binary_search_by(|name| name.as_str().cmp(grant)).is_ok()
    }

    /// True if there are no grants.
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// The names, sorted.
    pub fn iter(&self) -> impl Iterator<Item = &str> {
        self.names().iter().map(String::as_str)
    }

    fn names(&self) -> &[String] {
        self.0.as_deref().unwrap_or_default()
    }
}

impl<S: Into<String>> FromIterator<S> for Grants {
    fn from_iter<I: IntoIterator<Item = S>>(names: I) -> Self {
        let mut names: Vec<String> = names.into_iter().map(Into::into).collect();
        names.sort();
        names.dedup();
        Self((!names.is_empty()).then(|| names.into()))
    }
}

crate::format_by!(Debug for Grants, |grants, f| f.debug_set().entries(grants.iter()).finish());
