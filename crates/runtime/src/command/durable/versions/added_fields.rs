//! Recognizes a payload whose schema has only added fields to a past one. Serde skips unknown fields, so both schemas
//! decode it.

use catga_core::Format;
use rmpv::Value;

use crate::command::schemas::PayloadSchemas;

/// True if `payload` has exactly the fields of the current schema, and the past schema of `version` lacks one of them.
pub(super) fn has_added_field<F: Format>(
    schemas: &PayloadSchemas,
    version: u32,
    payload: &[u8],
) -> bool {
    let reading =
        |schema, payload: &[u8]| schemas.upcast(schema, payload).ok().map(|it| F::digest(&it));
    let Some(as_past) = reading(Some(version), payload) else { return false };
    let Ok(Value::Map(fields)) = F::decode::<Value>(payload) else { return false };
    // A schema that has the field fails at this value, or reads another one.
    let misfit = Value::Array(vec![Value::Map(vec![("misfit".into(), Value::Nil)]), true.into()]);
    let is_skipped = |index: usize| {
        let mut fields = fields.clone();
        let mut changed = Vec::new();
        fields[index].1 = misfit.clone();
        F::encode(&Value::Map(fields), &mut changed).is_ok()
            && reading(Some(version), &changed) == Some(as_past)
    };
    reading(None, payload) == Some(F::digest(payload)) && (0..fields.len()).any(is_skipped)
}
