//! The forms that the events of one version have had. A field may be added without a new version, so the file of a
//! version has one sample with the field and one without it.

use std::collections::BTreeSet;

use super::event_type::EventType;
use super::fields::{FieldPath, fields};

/// The digest and the fields of a payload, for comparison.
#[derive(Debug)]
struct Form {
    digest: u64,
    fields: BTreeSet<FieldPath>,
}

impl Form {
    fn of(payload: &[u8], ty: EventType) -> Self {
        let fields = (ty.decode)(payload).map(|value| fields(&value)).unwrap_or_default();
        Self { digest: (ty.digest)(payload), fields }
    }
}

/// The indexes of the samples whose form is not among the `stored` payloads.
///
/// The values of a sample may change in each run, such as a new id. So a stored payload matches a sample with the same
/// fields. It matches only one sample, because several samples may cover the variants of an enum.
pub(super) fn missing(samples: &[(&[u8], EventType)], stored: &[Vec<u8>]) -> Vec<usize> {
    let Some((_, ty)) = samples.first() else { return Vec::new() };
    let mut stored: Vec<_> = stored.iter().map(|payload| Form::of(payload, *ty)).collect();
    let forms = samples.iter().map(|(payload, ty)| Form::of(payload, *ty));
    let mut rest: Vec<_> = forms.enumerate().collect();
    rest.retain(|(_, form)| {
        let same = stored.iter().position(|stored| stored.digest == form.digest);
        same.map(|index| stored.swap_remove(index)).is_none()
    });
    rest.retain(|(_, form)| {
        let similar = stored.iter().enumerate();
        let similar = similar.filter(|(_, stored)| stored.fields.is_superset(&form.fields));
        // Takes the smallest match, to leave larger payloads for samples with more fields.
        let closest = similar.min_by_key(|(_, stored)| stored.fields.len()).map(|(index, _)| index);
        closest.map(|index| stored.swap_remove(index)).is_none()
    });
    rest.into_iter().map(|(index, _)| index).collect()
}
