//! Lists the leases.

use crate::Done;
use crate::operator::{Paging, Target};

pub(crate) async fn list(paging: &Paging, target: &Target) -> Done {
    let path = format!("/cluster/leases?{}", paging.query());
    target.list(&path, "leases", ["name", "node", "token", "since"]).await
}
