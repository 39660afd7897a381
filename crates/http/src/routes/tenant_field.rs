//! Gives `tenant_is` to all routes at once, and refuses the routes at which a client could still choose a tenant.

use super::Routes;
use crate::auth::access::{Access, NEEDS_CALLERS};
use crate::openapi::operation::Operation;

const WAY_OUT: &str = "or add `.any_tenant()` if the client may choose the tenant";

/// Applies the declared fields to the routes, and adds the errors to `faults`.
pub(super) fn fill_tenant_fields(routes: &mut Routes, access: &Access, faults: &mut Vec<String>) {
    let declared = &routes.tenant_fields;
    if !declared.is_empty() && access.callers.is_none() {
        faults.push(format!("`Routes::tenant_field` {NEEDS_CALLERS}"));
        return;
    }
    let messages = routes.routes.iter_mut().map(|route| (&mut route.operation, false));
    let checks = routes.events.iter_mut().filter_map(|events| Some((events.query_mut()?, true)));
    let mut unused: Vec<_> = declared.iter().collect();
    for (operation, admits_readers) in messages.chain(checks) {
        unused.retain(|name| !operation.fields.by_name.contains_key(*name));
        let mut checked = fill(operation, declared, admits_readers);
        if checked.is_ok() && access.has_tenants {
            checked = refuse_tenant_of_client(operation, declared);
        }
        if let Err(why) = checked {
            faults.push(format!("{} {}: {why}", operation.method, operation.path));
        }
    }
    faults.extend(unused.into_iter().map(|name| {
        format!("no message of a route has the field `{name}` of `Routes::tenant_field`; give its JSON name")
    }));
}

/// `admits_readers` is true for the query of a route of events.
fn fill(
    operation: &mut Operation,
    declared: &[String],
    admits_readers: bool,
) -> Result<(), String> {
    let Some(first) = declared.first() else { return Ok(()) };
    let Operation { policy, fields, annotated_fields, message, schema, .. } = operation;
    if policy.is_for_any_tenant {
        return match &policy.fields.tenant {
            Some(own) if declared.contains(own) => {
                Err("`.any_tenant()` contradicts `.tenant_is(…)`; remove one".to_owned())
            }
            _ => Ok(()),
        };
    }
    let is_explicit = policy.fields.tenant.is_some();
    for name in declared.iter().filter(|name| fields.by_name.contains_key(*name)) {
        // An open route must name the field itself, since a handler may take `None` for all tenants.
        if (policy.is_open && !is_explicit) || policy.for_operators {
            let option = if policy.is_open { policy.opening_option() } else { "for_operators" };
            return Err(format!(
                "with `.{option}()` no caller's tenant fills `{name}`; remove that option, {WAY_OUT}"
            ));
        }
        let filled = policy.fields.tenant.get_or_insert_with(|| name.clone());
        if filled != name {
            return Err(format!(
                "the tenant fills `{filled}`, so the client would set `{name}`; remove one field, {WAY_OUT}"
            ));
        }
    }
    if is_explicit {
        return Ok(());
    }
    let is_alike = |name: &String| declared.iter().any(|field| plain(field) == plain(name));
    let filled = policy.fields.tenant.as_deref();
    let hidden = annotated_fields.iter().map(ToString::to_string).find(is_alike);
    if filled.is_none()
        && let Some(hidden) = hidden
    {
        return Err(format!(
            "no tenant would fill `{hidden}` of `{message}`, which an attribute hides or renames; make it a plain \
             field `{first}`, {WAY_OUT}"
        ));
    }
    match schema.field_names(filled.as_slice()).into_iter().find(is_alike) {
        Some(alike) => Err(format!(
            "the client would set `{alike}` within `{message}`; keep the tenant only in a field `{first}` of the \
             message itself that its schema shows, {WAY_OUT}"
        )),
        None if admits_readers && filled.is_none() => Err(format!(
            "`{message}` would admit readers of any tenant; give it a field `{first}`, {WAY_OUT}"
        )),
        None => Ok(()),
    }
}

/// Fails if the client would set a field with a name such as `tenant`, which the program has not declared.
fn refuse_tenant_of_client(operation: &Operation, declared: &[String]) -> Result<(), String> {
    let Operation { policy, annotated_fields, message, schema, .. } = operation;
    let names_its_clients = policy.is_open || policy.for_operators || !policy.grants.is_empty();
    if policy.is_for_any_tenant && names_its_clients {
        return Ok(());
    }
    let filled: Vec<_> = policy.fields.names().collect();
    let mut names = schema.field_names(&filled);
    if policy.fields.tenant.is_none() {
        // An attribute may give the field another name in JSON.
        names.extend(annotated_fields.iter().map(ToString::to_string));
    }
    match names.into_iter().find(|name| plain(name) == "tenant" || declared.contains(name)) {
        Some(name) if policy.is_for_any_tenant => Err(format!(
            "with `.any_tenant()`, a caller of one tenant could set `{name}` to another; add `.needs(…)` with a grant \
             that only your own staff has"
        )),
        Some(name) => Err(format!(
            "the client would set `{name}` within `{message}`; keep the tenant only in a field of the message itself, \
             and fill that with `Routes::tenant_field(\"{name}\")` or `.tenant_is(\"{name}\")`, {WAY_OUT}"
        )),
        None => Ok(()),
    }
}

/// What `tenant`, `Tenant`, `tenant_id` and `tenantId` have in common.
fn plain(name: &str) -> String {
    let name = name.replace(['_', '-'], "").to_lowercase();
    name.strip_suffix("id").unwrap_or(&name).to_owned()
}
