//! Recognizes a payload of the current schema that a past schema decodes only because serde skips unknown fields.
//!
//! Suppose that version 2 of a command adds the field `currency`. Both schemas decode `{amount, currency}`, so the
//! payload seems ambiguous. But version 1 would never have written `currency`, so the payload must be of version 2.

use catga_core::Format;
use rmpv::Value;

use crate::command::schemas::PayloadSchemas;

/// True if `payload` has exactly the fields of the current schema, and the past schema of `version` lacks one of them.
pub(super) fn has_added_field<F: Format>(
    schemas: &PayloadSchemas,
    version: u32,
    payload: &[u8],
) -> bool {
    // The digest of the value that `schema` reads from `payload`. The schema `None` is the current one.
    let digest_as = |schema, payload: &[u8]| {
        let upcast = schemas.upcast(schema, payload).ok()?;
        Some(F::digest(&upcast))
    };
    let Some(digest_as_past) = digest_as(Some(version), payload) else { return false };
    let Ok(Value::Map(fields)) = F::decode::<Value>(payload) else { return false };

    // Serde does not say which fields it skips. To find out, replace each field in turn with a value that fits no
    // ordinary type, and decode again. If the past schema has the field, it fails or reads a different value. If it
    // reads the same value, it has skipped the field.
    let misfit = Value::Array(vec![Value::Map(vec![("misfit".into(), Value::Nil)]), true.into()]);
    let is_skipped = |index: usize| {
        let mut fields = fields.clone();
        let (_name, value) = &mut fields[index];
        *value = misfit.clone();
        let mut changed = Vec::new();
        F::encode(&Value::Map(fields), &mut changed).is_ok()
            && digest_as(Some(version), &changed) == Some(digest_as_past)
    };

    let has_current_fields = digest_as(None, payload) == Some(F::digest(payload));
    has_current_fields && (0..fields.len()).any(is_skipped)
}
