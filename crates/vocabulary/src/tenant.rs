//! The rule by which a stream belongs to a tenant, and the stored names of a tenant's jobs and people.

use std::borrow::Cow;

use crate::Fault;
use crate::stream::{key_text, push_escaped};

const TENANT_BYTES_MAX: usize = 255;

/// Stands between a name and its tenant. No escaped name contains it, so no name passes for that of a tenant.
const MARK: &str = "%@";

/// Checks that a call of `tenant` may use a stream of `category` that belongs to `owner`.
///
/// # Errors
/// `denied` unless both are the same tenant, or both are none.
pub fn check_owner(category: &str, owner: Option<&str>, tenant: Option<&str>) -> Result<(), Fault> {
    match (owner, tenant) {
        _ if owner == tenant => Ok(()),
        (_, None) => Err(needs_tenant(category)),
        (Some(_), Some(_)) => Err(Fault::denied(format!(
            "this `{category}` belongs to another tenant; if each tenant needs one with this key, put the tenant \
             into the key"
        ))),
        (None, Some(_)) => Err(needs_owner(category)),
    }
}

/// The refusal of a tenant's call that uses a stream of `category` without an owner.
#[cold]
pub fn needs_owner(category: &str) -> Fault {
    Fault::denied(format!(
        "this `{category}` belongs to no tenant; give it one with `node.tenants().assign(…)` or `assign_all(…)`. Only \
         if every tenant may read and change it, declare `.shared_by_tenants::<…>()`"
    ))
}

/// The refusal of a call without a tenant that uses a stream of `category`.
#[cold]
pub fn needs_tenant(category: &str) -> Fault {
    Fault::denied(format!(
        "a `{category}` belongs to a tenant, and the call has none; write `.tenant(…)` on the call or the job, \
         `tx.for_tenant(…)` or `tx.for_tenant_of(…)` in the handler, or `.of_tenant(…)` or `.all_tenants()` on a read"
    ))
}

/// The refusal of a call without a tenant that uses a person.
#[cold]
pub fn person_needs_tenant() -> Fault {
    Fault::denied(
        "a person belongs to a tenant, and the call has none; write `tx.for_tenant(…)` first. Only if every tenant \
         may use and erase each person, declare `.person_ids_are_global()`",
    )
}

/// Checks a tenant that the program has named.
///
/// # Errors
/// When it is blank, too long, or has a control character.
pub fn check_tenant_name(tenant: &str) -> Result<(), String> {
    let is_line = tenant.len() <= TENANT_BYTES_MAX && !tenant.contains(char::is_control);
    if is_line && !tenant.trim().is_empty() {
        return Ok(());
    }
    Err(format!(
        "a tenant must be 1 to {TENANT_BYTES_MAX} bytes, not blank, without control characters"
    ))
}

/// The stored form of the escaped `name` of a job or a person of `tenant`, such as `mail/7%@acme`.
pub fn owned_name(name: &str, tenant: &str) -> String {
    let mut owned = [name, MARK].concat();
    push_escaped(&mut owned, tenant);
    owned
}

/// Reverses [`owned_name`]. The tenant is none for any other name.
pub fn split_owner(stored: &str) -> (&str, Option<Cow<'_, str>>) {
    match stored.split_once(MARK) {
        Some((name, tenant)) => (name, Some(key_text(tenant))),
        None => (stored, None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::person_id;

    #[test]
    fn no_name_passes_for_that_of_a_tenant() {
        let forged = person_id("7%@acme");
        assert_eq!(split_owner(&forged), (&*forged, None));
        assert_eq!(split_owner(&owned_name(&forged, "a/b%@")), (&*forged, Some("a/b%@".into())));
    }
}
