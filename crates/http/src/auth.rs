//! Decides who a caller is, what it may do, and how often. Credentials go in; a principal or a refusal comes out.

pub(crate) mod access;
pub(crate) mod admin_token;
pub(crate) mod callers;
mod challenge;
pub(crate) mod layer_probe;
pub(crate) mod layer_recheck;
pub(crate) mod passes;
pub(crate) mod principal;
pub(crate) mod rates;
pub(crate) mod secret_token;
pub(crate) mod session_cookie;
pub(crate) mod shard_access;
pub(crate) mod slots;
