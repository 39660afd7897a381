//! Recognizes a payload whose schema has only added fields to a past one. Serde skips unknown fields, so both schemas
//! decode it.

use catga_core::{Format, ReadPast, Wire};
use rmpv::Value;

use crate::command::schemas::upcast;

/// True if `payload` has exactly the fields of the current schema, and the past schema of `read` lacks one of them.
pub(super) fn has_added_field<F: Format, T: Wire>(read: ReadPast<T>, payload: &[u8]) -> bool {
    let reading =
        |read, payload: &[u8]| upcast::<F, T>(read, payload).ok().map(|it| F::digest(&it));
    let Some(as_past) = reading(read, payload) else { return false };
    let Ok(Value::Map(fields)) = F::decode::<Value>(payload) else { return false };
    // A schema that has the field fails at this value, or reads another one.
    let misfit = Value::Array(vec![Value::Map(vec![("misfit".into(), Value::Nil)]), true.into()]);
    let is_skipped = |index: usize| {
        let (mut fields, mut changed) = (fields.clone(), Vec::new());
        fields[index].1 = misfit.clone();
        F::encode(&Value::Map(fields), &mut changed).is_ok()
            && reading(read, &changed) == Some(as_past)
    };
    reading(F::decode_stored, payload) == Some(F::digest(payload))
        && (0..fields.len()).any(is_skipped)
}
