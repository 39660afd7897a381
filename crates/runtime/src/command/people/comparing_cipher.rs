//! Reports a field within a `Personal` value that a release may have renamed.
//!
//! The runtime looks for renamed fields in stored events, but that check sees only the ciphertext of a `Personal`
//! value. So the program's cipher is wrapped, and the wrapper checks whether a decrypted value has a field or a variant
//! that its Rust type ignores.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use catga_core::{CipherError, PersonCipher};
use parking_lot::Mutex;

use crate::FindingCode;
use crate::base::context::NodeContext;
use crate::command::releases::field_probe::{Reader, renamed_field};
use crate::command::releases::renamed_fields::is_sampled;

/// Wraps the program's cipher for one node. It delegates all work to that cipher, and adds only the check for renamed
/// fields.
#[derive(Debug)]
pub(crate) struct ComparingCipher {
    cipher: Arc<dyn PersonCipher>,
    /// The node that gets the findings.
    node: Weak<NodeContext>,
    /// How many values of each type were decrypted. The first values of a type are all checked, and after that only a
    /// sample.
    counts: Mutex<BTreeMap<&'static str, u64>>,
}

impl ComparingCipher {
    /// Wraps `cipher`, so that it reports its findings to `node`.
    pub(crate) fn around(
        cipher: Arc<dyn PersonCipher>,
        node: &Arc<NodeContext>,
    ) -> Arc<dyn PersonCipher> {
        Arc::new(Self { cipher, node: Arc::downgrade(node), counts: Mutex::default() })
    }
}

impl PersonCipher for ComparingCipher {
    fn create_key(&self, person: &str) -> Result<Bytes, CipherError> {
        self.cipher.create_key(person)
    }

    fn rotate_key(&self, person: &str, key: &[u8]) -> Result<Option<Bytes>, CipherError> {
        self.cipher.rotate_key(person, key)
    }

    fn encrypt(&self, person: &str, key: &[u8], text: &[u8]) -> Result<Bytes, CipherError> {
        self.cipher.encrypt(person, key, text)
    }

    fn decrypt(&self, person: &str, key: &[u8], encrypted: &[u8]) -> Result<Vec<u8>, CipherError> {
        self.cipher.decrypt(person, key, encrypted)
    }

    fn compare(&self, type_name: &'static str, reader: Reader, text: &[u8]) {
        let is_due = is_sampled(self.counts.lock().entry(type_name).or_default());
        if is_due
            && renamed_field(reader, text).is_some()
            && let Some(node) = self.node.upgrade()
        {
            // The message does not name the field or the variant, since that name may itself be personal data.
            let message = format!(
                "a `Personal<{type_name}>` has a field or a variant that this release ignores; if it was renamed, add \
                 `#[serde(alias = …)]`; otherwise keep it in the type"
            );
            node.findings.warn(FindingCode::FieldInDoubt.finding(message).with("type", type_name));
        }
    }
}
