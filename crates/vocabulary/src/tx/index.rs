use crate::{Fault, StreamKey, Tx};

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

impl Tx {
    /// Called by the blind index with the name `index` before it hashes `value`.
    ///
    /// # Errors
    /// When `value` belongs to another shard, or the shards do not declare the index.
    #[doc(hidden)]
    pub fn admit_hashed(&self, index: &str, value: &dyn StreamKey) -> Result<(), Fault> {
        self.shared.source.admit_hashed(index, value)
    }

    /// Called by an index before it reads or hashes a value.
    ///
    /// # Errors
    /// When `index` is not declared, or may be an earlier one under another name, or has values in another form.
    #[doc(hidden)]
    pub async fn use_index(&mut self, index: IndexName) -> Result<(), Fault> {
        if self.shared.staged().indexes.contains(&index) {
            return Ok(());
        }
        if let Some(condition) = self.shared.source.use_index(index).await? {
            let mut staged = self.shared.staged();
            staged.conditions.push(condition);
            staged.indexes.push(index);
        }
        Ok(())
    }
}
