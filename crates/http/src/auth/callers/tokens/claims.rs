//! Validates the claims of a token (RFC 7519, 4.1), and builds a caller from them.

use catga_vocabulary::Timestamp;
use serde_json::Value;

use super::issuers::Issuers;
use super::jwt::Claims;
use crate::Principal;

/// By how much the clocks of the issuer and of this node may differ.
const LEEWAY_MS: u64 = 60_000;

/// Each text is a list, as [`items`] reads it.
#[derive(Clone, Debug)]
pub(super) struct ClaimRules {
    pub(super) issuers: Issuers,
    pub(super) audiences: String,
    pub(super) audience_claims: String,
    pub(super) id_claims: String,
    /// A token must have each of these claims, with one of the values that are given for it.
    pub(super) required: Vec<(String, String)>,
    pub(super) tenant: Option<String>,
    /// The claims with grants.
    pub(super) grants: Vec<String>,
}

impl ClaimRules {
    pub(super) fn new(issuers: &str, audiences: &str) -> Self {
        Self {
            issuers: Issuers(issuers.to_owned()),
            audiences: audiences.to_owned(),
            audience_claims: "aud".to_owned(),
            id_claims: "sub".to_owned(),
            required: Vec::new(),
            tenant: None,
            grants: Vec::new(),
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        [&self.issuers.0, &self.audiences].iter().all(|list| items(list).next().is_some())
    }

    /// # Errors
    /// Which option is unusable.
    pub(super) fn check(&self) -> Result<(), &'static str> {
        let is_empty = |list: &str| items(list).next().is_none();
        let has_local_ids = items(&self.id_claims).any(|claim| !matches!(claim, "sub" | "oid"));
        let faults = [
            (!self.is_complete(), "`Tokens::of` needs an issuer and an audience"),
            (is_empty(&self.audience_claims), "`Tokens::audience_claim` needs the name of a claim"),
            (is_empty(&self.id_claims), "`Tokens::id_claim` needs the name of a claim"),
            (
                self.issuers.has_many_tenants() && self.tenant.is_none() && has_local_ids,
                "each tenant of the issuer can give its users the id of any caller: take the id from `sub` or `oid`, \
                 or the tenant from `tid`",
            ),
        ];
        faults.into_iter().find(|(applies, _)| *applies).map_or(Ok(()), |(_, why)| Err(why))
    }

    pub(super) fn check_audience(&self, claims: &Claims) -> Result<(), String> {
        // Only the first claim that is present counts: a token may name this client in one, and another API in `aud`.
        let given = items(&self.audience_claims).filter_map(|claim| find(claims, claim));
        let given = given.map(texts).find(|texts| !texts.is_empty()).unwrap_or_default();
        if given.is_empty() {
            return Err(missing(&self.audience_claims));
        }
        // An audience may have a comma itself.
        if !items(&self.audiences).chain([&*self.audiences]).any(|own| given.contains(&own)) {
            let given = given.join("`, `");
            let own = &self.audiences;
            return Err(format!("the token is for `{given}`, and this service is `{own}`"));
        }
        Ok(())
    }

    /// Builds the caller that `claims` describe. It counts only once the signature, the issuer and the audience are
    /// verified.
    ///
    /// # Errors
    /// Which claim is missing or wrong.
    pub(super) fn caller(&self, claims: &Claims, now_ms: u64) -> Result<Principal, String> {
        let until = valid_until(claims, now_ms)?;
        let holds = |claim: &String| {
            let mut allowed = self.required.iter().filter(|(other, _)| other == claim);
            find(claims, claim).is_some_and(|given| allowed.any(|(_, value)| has(given, value)))
        };
        if let Some((claim, _)) = self.required.iter().find(|(claim, _)| !holds(claim)) {
            return Err(format!(
                "the claim `{claim}` of the token has no value that this service accepts"
            ));
        }
        let id = items(&self.id_claims).find_map(|claim| find(claims, claim).and_then(name));
        let id = id.ok_or_else(|| missing(&self.id_claims))?;
        let mut caller = Principal::new(id).with_expiry(until);
        if let Some(claim) = &self.tenant {
            caller = caller
                .with_tenant(find(claims, claim).and_then(name).ok_or_else(|| missing(claim))?);
        }
        let named = self.grants.iter().filter_map(|claim| {
            find(claims, claim).map(|value| [grants(claim, value), keys(value)].concat())
        });
        let caller = caller.with_grants(named.flatten());
        caller.check().map(|()| caller)
    }
}

fn valid_until(claims: &Claims, now_ms: u64) -> Result<Timestamp, String> {
    let expires_ms = claims.get("exp").and_then(millis).ok_or_else(|| missing("exp"))?;
    let until_ms = expires_ms.saturating_add(LEEWAY_MS);
    if now_ms >= until_ms {
        let minutes = (now_ms - expires_ms) / 60_000;
        return Err(format!("the token expired {minutes} min ago: get a new one"));
    }
    if let Some(nbf) = claims.get("nbf") {
        let begins_ms = millis(nbf).ok_or_else(|| missing("nbf"))?;
        if begins_ms > now_ms.saturating_add(LEEWAY_MS) {
            let minutes = (begins_ms - now_ms) / 60_000;
            return Err(format!("the token is valid only in {minutes} min: check the clocks"));
        }
    }
    Ok(Timestamp::from_millis(until_ms))
}

pub(super) fn missing(claim: &str) -> String {
    format!("the token has no valid claim `{claim}`")
}

/// The items of an option, which commas or line ends separate.
pub(super) fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split([',', '\n']).map(str::trim).filter(|item| !item.is_empty())
}

/// Finds the claim with exactly this name, or else treats the name as a path. The name of any field may have dots, as a
/// URL and the id of a client have.
fn find<'c>(claims: &'c Claims, name: &str) -> Option<&'c Value> {
    claims.get(name).or_else(|| {
        let mut dots = name.match_indices('.');
        dots.find_map(|(at, _)| find(claims.get(&name[..at])?.as_object()?, &name[at + 1..]))
    })
}

/// Converts seconds, which may be fractional, to milliseconds.
fn millis(time: &Value) -> Option<u64> {
    time.as_f64().map(|seconds| (seconds * 1e3) as u64)
}

fn name(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) if !number.is_f64() => Some(number.to_string()),
        _ => None,
    }
}

/// The items of a list, or else the value itself.
fn each(value: &Value) -> &[Value] {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice)
}

/// True if `given` is `value`, or is a list with it.
fn has(given: &Value, value: &str) -> bool {
    each(given).iter().any(|item| match item {
        Value::Bool(truth) => value.parse() == Ok(*truth),
        other => name(other).is_some_and(|text| text == value),
    })
}

/// Reads a string or a list of strings.
fn texts(value: &Value) -> Vec<&str> {
    each(value).iter().filter_map(Value::as_str).collect()
}

/// Reads a list of strings, or a string of words. A string in a claim of roles or groups is one name: issuers on .NET
/// write a list of one so, and the role `Platform Administrator` must not grant `Administrator`.
fn grants<'c>(claim: &str, value: &'c Value) -> Vec<&'c str> {
    let claim = claim.to_ascii_lowercase();
    let is_role_or_group =
        ["role", "group"].iter().any(|kind| claim.trim_end_matches('s').ends_with(kind));
    match value.as_str() {
        Some(text) if !is_role_or_group => text.split_whitespace().collect(),
        _ => texts(value),
    }
}

/// The keys of an object, without those that are `false` or `null`.
fn keys(value: &Value) -> Vec<&str> {
    let fields = value.as_object().into_iter().flatten();
    let held = fields.filter(|(_, value)| !matches!(value, Value::Null | Value::Bool(false)));
    held.map(|(key, _)| key.as_str()).collect()
}
