//! Checks at the start that the options of the routes fit each other, the callers, and the node's tenants and shards.

use axum::extract::Request;
use axum::response::Response;
use catga_runtime::Node;
use catga_vocabulary::CurrentCall;

use super::Routes;
use crate::Rate;
use crate::auth::access::{Access, CallerFields, NEEDS_CALLERS};
use crate::auth::callers::Tenants;
use crate::base::middleware::Next;
use crate::openapi::operation::Operation;
use crate::request::fields::Field;

/// Adds an error for each option of `operation` that is contradictory or would not protect the route.
pub(super) fn policy_faults(operation: &Operation, access: &Access, faults: &mut Vec<String>) {
    let Operation { method, path, message, fields, policy, .. } = operation;
    let mut add = |fault: &str| faults.push(format!("{method} {path}: {fault}"));
    let CallerFields { caller, tenant, token } = &policy.fields;
    if policy.is_open && policy.for_operators {
        let option = policy.opening_option();
        add(&format!("`.{option}()` contradicts `.for_operators()`; remove one"));
    }
    for fault in [policy.rate, policy.rate_per_tenant].into_iter().flatten().filter_map(Rate::fault)
    {
        add(&fault);
    }
    if policy.rate_per_tenant.is_some() {
        if policy.is_anonymous {
            add("`.anonymous()` contradicts `.rate_per_tenant(…)`; remove one");
        } else if access.callers.is_none() {
            add(&format!("`.rate_per_tenant(…)` {NEEDS_CALLERS}"));
        }
    }
    let given = [
        (!policy.grants.is_empty()).then_some(("needs", None)),
        caller.as_deref().map(|field| ("caller_is", Some(field))),
        tenant.as_deref().map(|field| ("tenant_is", Some(field))),
        token.as_deref().map(|field| ("token_is", Some(field))),
    ];
    for (option, field) in given.into_iter().flatten() {
        if policy.is_anonymous {
            add(&format!("`.anonymous()` contradicts `.{option}(…)`; remove one"));
        } else if access.callers.is_none() {
            add(&format!("`.{option}(…)` {NEEDS_CALLERS}"));
        } else if policy.is_open {
            if let Some(remedy) = remedy_for_guests(operation, field) {
                add(&format!("`.open()` contradicts `.{option}(…)`; {remedy}"));
            }
        } else if policy.for_operators {
            add(&format!("`.for_operators()` contradicts `.{option}(…)`; remove one"));
        }
    }
    if policy.grants.iter().any(|grant| grant.is_empty() || grant.trim() != grant) {
        add("a grant in `.needs(…)` is empty or has blanks around it");
    }
    for name in policy.fields.names() {
        match fields.by_name.get(name).map(|field| &field.shape) {
            Some(shape) if token.as_deref() == Some(name) && !shape.text => {
                add(&format!("the field `{name}` cannot hold a token; make it a `Password`"));
            }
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
    if let Some(field) = token {
        if caller == token || tenant == token {
            add(&format!("`.token_is(…)` and another option both fill `{field}`"));
        }
        if operation.path_params().contains(&field.as_str()) {
            add(&format!("take `{field}` out of the path, since logs would show the token"));
        }
        if access.callers.as_ref().is_some_and(|callers| !callers.may_take_tokens()) {
            add(
                "`.token_is(…)` needs callers with a token; add `Authentication::token` or `Authentication::cookie`",
            );
        }
    }
    if let Some(fault) = cookie_fault(operation, access) {
        add(&fault);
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

/// The error if the cookie of a route would authenticate no caller, or if its token could leak.
fn cookie_fault(operation: &Operation, access: &Access) -> Option<String> {
    let Operation { message, fields, policy, schema, .. } = operation;
    let cookie = policy.cookie.as_ref()?.cookie;
    if !access.callers.as_ref().is_some_and(|callers| callers.reads_cookie(cookie.name)) {
        return Some(format!(
            "no caller is authenticated by the cookie `{}`; add `.callers(Authentication::cookie(…))` with it",
            cookie.name
        ));
    }
    let name = policy.new_token_field()?;
    let is_secret = |field: &Field| schema.resolved(&field.schema)["format"] == "password";
    if !fields.by_name.get(name).is_some_and(is_secret) {
        return Some(format!(
            "`.sets_cookie(…)` needs the field `{name}: SecretToken` in `{message}`"
        ));
    }
    if policy.fields.names().chain(operation.path_params()).any(|other| other == name) {
        return Some(format!(
            "the path or the caller sets `{name}`, which `.sets_cookie(…)` fills"
        ));
    }
    cookie.fault()
}

/// What to change so that an open route with an option can serve a guest; none if it can. The option fills `field`.
fn remedy_for_guests(operation: &Operation, field: Option<&str>) -> Option<String> {
    let Some(field) = field else { return Some("remove one".to_owned()) };
    // A missing field has an error of its own.
    if !operation.fields.by_name.get(field)?.shape.null {
        Some(format!(
            "make `{field}` an `Option`, which is `None` for a guest, or remove `.open()`"
        ))
    } else if operation.path_params().contains(&field) {
        Some(format!("take `{field}` out of the path, since a guest has none, or remove `.open()`"))
    } else {
        None
    }
}

/// Adds an error if the routes name tenants and the node has none, or if they limit tenants that no caller has.
pub(super) fn tenant_faults(routes: &Routes, access: &Access, faults: &mut Vec<String>) {
    let has_rate = access.rates.of_all_routes.limits_tenants()
        || routes.policies().any(|policy| policy.rate_per_tenant.is_some());
    let tenants = access.tenants_of_callers();
    if has_rate && access.callers.is_some() && tenants == Tenants::Never {
        faults
            .push("`rate_per_tenant` needs callers with tenants; add `Tokens::tenant`".to_owned());
    }
    if access.has_tenants {
        return;
    }

    let evidence = if tenants == Tenants::Present {
        "the callers have tenants"
    } else if !routes.tenant_fields.is_empty() {
        "the routes have `tenant_field`"
    } else if routes.policies().any(|policy| policy.fields.tenant.is_some()) {
        "a route has `.tenant_is(…)`"
    } else if has_rate {
        "the routes have `rate_per_tenant`"
    } else {
        return;
    };
    faults.push(format!(
        "{evidence}, and the node does not keep tenants apart; add `.separate_tenants()` to the builder of the node"
    ));
}

/// Adds an error if `node` is a shard, and runs the command of `operation` wherever the request arrives.
///
/// That covers a `local` command, and an imported one, whose callee keeps the keys of each calling shard apart.
pub(super) fn shard_faults(operation: &Operation, node: &Node, faults: &mut Vec<String>) {
    let Operation { method, path, message, .. } = operation;
    if operation.is_command && node.lacks_shard_key(message) {
        faults.push(format!(
            "{method} {path}: a retry at another shard would run `{message}` again. Add the command to the contract \
             of the shards, with `.key(…)` in place of `.local::<…>()`. If it is imported, serve a saga of that \
             contract that sends it"
        ));
    }
}

/// Runs an axum handler of a shard. The node then refuses such a command if the handler gives it a key.
pub(super) async fn at_any_shard(request: Request, next: Next) -> Response {
    CurrentCall::at_any_shard().scope(next.run(request)).await
}
