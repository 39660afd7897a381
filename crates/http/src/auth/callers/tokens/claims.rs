//! Validates the claims of a token (RFC 7519, 4.1), and builds a caller from them.

use catga_core::Timestamp;
use serde_json::Value;

use super::jwt::Claims;
use crate::Principal;

/// By how much the clocks of the issuer and of this node may differ.
const LEEWAY_MS: u64 = 60_000;

#[derive(Clone, Debug)]
pub(super) struct ClaimRules {
    pub(super) issuer: String,
    pub(super) audience: String,
    pub(super) audience_claim: String,
    pub(super) tenant: Option<String>,
    pub(super) grants: Vec<String>,
}

impl ClaimRules {
    pub(super) fn new(issuer: &str, audience: &str) -> Self {
        let grants = ["scope", "scp", "roles"].map(str::to_owned).into();
        let (issuer, audience) = (issuer.to_owned(), audience.to_owned());
        Self { issuer, audience, audience_claim: "aud".to_owned(), tenant: None, grants }
    }

    pub(super) fn check_issuer(&self, claims: &Claims) -> Result<(), String> {
        let given = claims.get("iss").and_then(Value::as_str).ok_or_else(|| missing("iss"))?;
        if !is_same_issuer(given, &self.issuer) {
            return Err(format!("the token is from `{given}`, and not from `{}`", self.issuer));
        }
        Ok(())
    }

    pub(super) fn check_audience(&self, claims: &Claims) -> Result<(), String> {
        let audiences = find(claims, &self.audience_claim).map(texts).unwrap_or_default();
        if audiences.is_empty() {
            return Err(missing(&self.audience_claim));
        }
        if !audiences.contains(&self.audience.as_str()) {
            let (given, own) = (audiences.join("`, `"), &self.audience);
            return Err(format!("the token is for `{given}`, and this service is `{own}`"));
        }
        Ok(())
    }

    /// Builds the caller from `claims`. The signature and the issuer must already be verified.
    ///
    /// # Errors
    /// Which claim is missing or wrong.
    pub(super) fn caller(&self, claims: &Claims, now_ms: u64) -> Result<Principal, String> {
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
        self.check_audience(claims)?;
        let id = claims.get("sub").and_then(name).ok_or_else(|| missing("sub"))?;
        let mut caller = Principal::new(id).with_expiry(Timestamp::from_millis(until_ms));
        if let Some(claim) = &self.tenant {
            caller = caller
                .with_tenant(find(claims, claim).and_then(name).ok_or_else(|| missing(claim))?);
        }
        let grants = self.grants.iter().filter_map(|claim| find(claims, claim));
        let caller = caller.with_grants(grants.flat_map(|grants| match grants {
            Value::String(grants) => grants.split_whitespace().collect(),
            list => texts(list),
        }));
        caller.check().map(|()| caller)
    }
}

fn missing(claim: &str) -> String {
    format!("the token has no valid claim `{claim}`")
}

/// Ignores a trailing slash, which some issuers have and people omit.
pub(super) fn is_same_issuer(one: &str, other: &str) -> bool {
    one.trim_end_matches('/') == other.trim_end_matches('/')
}

/// Finds the claim with exactly this name, which may be a URL with dots. Otherwise treats the name as a path.
fn find<'c>(claims: &'c Claims, name: &str) -> Option<&'c Value> {
    claims.get(name).or_else(|| {
        let mut path = name.split('.');
        let first = claims.get(path.next()?)?;
        path.try_fold(first, |value, field| value.get(field))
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

/// Reads a string or a list of strings.
fn texts(value: &Value) -> Vec<&str> {
    match value {
        Value::Array(items) => items.iter().filter_map(Value::as_str).collect(),
        one => one.as_str().into_iter().collect(),
    }
}
