use crate::StreamKey;

/// Names a unique or a blind index. `Builder::index` converts a `Unique` or a `BlindIndex` into it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IndexName {
    name: &'static str,
    digits: Option<usize>,
    parts: Option<u8>,
}

impl IndexName {
    /// Only a blind index has `digits`.
    #[doc(hidden)]
    pub const fn new(name: &'static str, digits: Option<usize>) -> Self {
        Self { name, digits, parts: Some(0) }
    }

    /// The index as it is used for `value`.
    #[doc(hidden)]
    pub fn for_value(self, value: &(impl StreamKey + ?Sized)) -> Self {
        let mut parts = 0_u8;
        value.parts(&mut |_| parts = parts.saturating_add(1));
        Self { parts: Some(parts), ..self }
    }

    /// Declares the index for values with any number of parts.
    #[doc(hidden)]
    pub const fn mixed(self) -> Self {
        Self { parts: None, ..self }
    }

    /// The number of parts of the value for which the index is used. A declaration has zero, or none if it is mixed.
    #[doc(hidden)]
    pub const fn parts(self) -> Option<u8> {
        self.parts
    }

    /// The name that the program has given the index.
    pub const fn name(self) -> &'static str {
        self.name
    }

    /// The length of the hashes of a blind index; none for a unique one.
    pub const fn digits(self) -> Option<usize> {
        self.digits
    }
}
