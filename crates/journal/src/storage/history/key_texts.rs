use catga_engine::IdempotencyKey;

/// The texts of idempotency keys in one buffer. Allocations of their own would be freed much later and by another
/// thread, which is slow.
#[derive(Debug, Default)]
pub(super) struct KeyTexts(String);

/// Where a key is in [`KeyTexts`].
#[derive(Clone, Copy, Debug)]
pub(super) struct KeyTextRange {
    scope: usize,
    key: usize,
    end: usize,
}

impl KeyTexts {
    pub(super) fn push(&mut self, key: &IdempotencyKey) -> KeyTextRange {
        let scope = self.0.len();
        self.0.extend([key.scope.as_str(), key.key.as_str()]);
        KeyTextRange { scope, key: scope + key.scope.len(), end: self.0.len() }
    }

    /// Returns a key, in the allocations of `spare`.
    pub(super) fn get(&self, range: KeyTextRange, spare: Option<IdempotencyKey>) -> IdempotencyKey {
        let mut key = spare.unwrap_or_default();
        self.0[range.scope..range.key].clone_into(&mut key.scope);
        self.0[range.key..range.end].clone_into(&mut key.key);
        key
    }
}
