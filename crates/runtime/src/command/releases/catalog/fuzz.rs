//! Fuzzes the records of the catalog, and their comparison with a release.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use catga_engine::RecordHead;
use catga_vocabulary::{Offset, StreamName};

use super::stored::KnownRecords;
use super::{Declared, StoredCatalog};

#[test]
fn any_record_is_compared_or_refused() {
    let declarations = Declared::default().complete(BTreeSet::new(), BTreeMap::new());
    catga_fuzz::target!(2_000, 256, |input: &[u8]| {
        for key in ["catga.agenda/catalog/entry/a/1", "catga.agenda/catalog/release/1"] {
            let record = RecordHead { offset: Offset(1), value: Bytes::copy_from_slice(input) };
            let mut catalog = StoredCatalog::default();
            let records = vec![(StreamName::from_stored(key), record)];
            let is_added = catalog.add(records, &mut KnownRecords::new()).is_ok();
            assert_eq!(catalog.entries.len() + catalog.releases.len(), usize::from(is_added));
            declarations.refusals(&catalog);
        }
    });
}
