//! What a test declares about tenants, and the rule by which a node separates their streams.

use std::collections::BTreeMap;

use catga_runtime::Builder;
use catga_vocabulary::{Fault, Stream, StreamName, check_owner, needs_tenant};

#[derive(Clone, Debug, Default)]
pub(crate) struct TenantRules {
    pub(crate) are_separate: bool,
    pub(crate) has_global_people: bool,
    /// For each shared category of streams, the function that declares it on a node.
    shared: BTreeMap<String, fn(Builder) -> Builder>,
}

impl TenantRules {
    pub(crate) fn share<A: Stream>(&mut self) {
        let category = StreamName::of::<A>("").category().to_owned();
        self.shared.insert(category, |builder| builder.shared_by_tenants::<A>());
    }

    /// Makes the same declarations on a node.
    pub(crate) fn declare(&self, mut builder: Builder) -> Builder {
        if !self.are_separate {
            return builder;
        }
        if self.has_global_people {
            builder = builder.person_ids_are_global();
        }
        self.shared.values().fold(builder.separate_tenants(), |builder, share| share(builder))
    }

    /// Checks that `tenant` may use `stream`. `owner` is none if the stream does not exist.
    pub(crate) fn admit(
        &self,
        stream: &StreamName,
        owner: Option<Option<&str>>,
        tenant: Option<&str>,
    ) -> Result<(), Fault> {
        let category = stream.category();
        // Catga's own streams, such as those of unique values, have their own rules.
        let is_shared = category.starts_with("catga.") || self.shared.contains_key(category);
        if !self.are_separate || is_shared {
            return Ok(());
        }
        match (owner, tenant) {
            (Some(owner), _) => check_owner(category, owner, tenant),
            (None, Some(_)) => Ok(()),
            (None, None) => Err(needs_tenant(category)),
        }
    }
}
