//! Checks at the start that the options of a route fit each other and the callers of the server.

use crate::Rate;
use crate::auth::access::{Access, CallerFields, NEEDS_CALLERS};
use crate::auth::callers::Tenants;
use crate::openapi::operation::Operation;

/// Adds an error for each option of `operation` that is contradictory or would not protect the route.
pub(super) fn policy_faults(operation: &Operation, access: &Access, faults: &mut Vec<String>) {
    let Operation { method, path, message, fields, policy, .. } = operation;
    let mut add = |fault: &str| faults.push(format!("{method} {path}: {fault}"));
    let CallerFields { caller, tenant } = &policy.fields;
    if policy.is_open && policy.for_operators {
        add("`.open()` contradicts `.for_operators()`; remove one");
    }
    if let Some(fault) = policy.rate.and_then(Rate::fault) {
        add(&fault);
    }
    let given = [
        ("needs", !policy.grants.is_empty()),
        ("caller_is", caller.is_some()),
        ("tenant_is", tenant.is_some()),
    ];
    for (option, _) in given.into_iter().filter(|(_, is_given)| *is_given) {
        if access.callers.is_none() {
            add(&format!("`.{option}(…)` {NEEDS_CALLERS}"));
        } else if policy.is_open {
            add(&format!("`.open()` contradicts `.{option}(…)`; remove one"));
        } else if policy.for_operators {
            add(&format!("`.for_operators()` contradicts `.{option}(…)`; remove one"));
        }
    }
    if policy.grants.iter().any(|grant| grant.is_empty() || grant.trim() != grant) {
        add("a grant in `.needs(…)` is empty or has blanks around it");
    }
    for name in policy.fields.names() {
        match fields.by_name.get(name).map(|field| &field.shape) {
            Some(shape) if shape.items.is_some() || shape.object => {
                add(&format!("the field `{name}` cannot hold an id; make it a text or a number"));
            }
            Some(_) => {}
            None => {
                let known: Vec<_> = fields.by_name.keys().map(String::as_str).collect();
                let known = known.join(", ");
                add(&format!("`{message}` has no field `{name}`; its fields are {known}"));
            }
        }
    }
    if caller.is_some() && caller == tenant {
        add("`.caller_is(…)` and `.tenant_is(…)` name the same field");
    }
    match (access.callers.as_ref().map(|callers| callers.tenants()), caller, tenant) {
        (Some(Tenants::Present), Some(_), None) if !access.ids_are_global => {
            add("callers of different tenants may have the same id; add `.tenant_is(…)` beside \
                 `.caller_is(…)`, or `Routes::ids_are_global` if they never have")
        }
        (Some(Tenants::Never), _, Some(_)) => {
            add("`.tenant_is(…)` needs callers with tenants; add `Tokens::tenant`");
        }
        _ => {}
    }
}
