//! What the three processes print once they are ready, below the list of the nodes.

use catga_fleet::LocalCluster;

/// Returns three requests to try, each at another node.
pub(crate) fn welcome(cluster: &LocalCluster) -> String {
    let host = if cluster.has_https { "https://localhost" } else { "localhost" };
    let ports = &cluster.ports;
    let (one, two, three) = (ports[0], ports[1], ports[ports.len() - 1]);
    let callers =
        if cluster.has_callers { "The caller is the customer: send no `customerId`." } else { "" };
    format!(
        r#"Place an order at one node, read it at another, and look up the leader:

  curl -i {host}:{one}/orders -H 'Content-Type: application/json' -H 'Idempotency-Key: a-1' \
       -d '{{"productId": "PROD-001", "quantity": 2, "customerId": "ann"}}'
  curl {host}:{two}/orders/customer/ann -H 'Catga-Read: linearizable'
  curl {host}:{three}/cluster/status

{callers}"#
    )
}
