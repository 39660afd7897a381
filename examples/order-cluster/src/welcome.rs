//! The text that a local cluster prints below the list of its nodes, once they are ready.

use catga_fleet::LocalCluster;

/// Returns three requests to try, each at a different node.
pub(crate) fn welcome(cluster: &LocalCluster) -> String {
    let host = if cluster.has_https { "https://localhost" } else { "localhost" };
    let ports = &cluster.ports;
    let one = ports[0];
    let two = ports[1];
    let three = ports[ports.len() - 1];
    let callers =
        if cluster.has_callers { "The caller is the customer: send no `customerId`." } else { "" };
    format!(
        r#"Place an order at one node, read it at another, and look up the leader:

  curl -i {host}:{one}/orders -H 'Content-Type: application/json' -H 'Idempotency-Key: a-1' \
       -d '{{"productId": "PROD-001", "quantity": 2, "customerId": "ann"}}'
  curl {host}:{two}/orders/customer/ann
  curl {host}:{three}/cluster/status

{callers}"#
    )
}
