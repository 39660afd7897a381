//! The reply of `/cluster/whoami`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::passes::Role;

/// The sender of a request, and the node that answers it.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaWhoAmI))]
#[serde(rename_all = "camelCase")]
pub struct WhoAmI {
    /// The name of the pass, the id of the caller, or `admin-token`.
    pub name: String,
    /// What the sender may do.
    pub role: Role,
    /// The id of the pass, if the request has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pass_id: Option<String>,
    /// The end of the pass, if the request has one.
    #[cfg_attr(feature = "schemas", schema(required, format = DateTime))]
    pub expires_at: Option<String>,
    /// True if the pass was created without a quorum, and works only at this node.
    pub is_local: bool,
    /// The title of the program's routes.
    pub application: String,
    /// The first word of the operator commands.
    pub program: String,
    /// The name of this node.
    pub node: String,
    /// The address of its HTTP server, if it is known.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub endpoint: Option<String>,
    /// All members, this node included.
    pub members: Vec<MemberAddress>,
    /// False if this node does not serve the page of the dashboard.
    pub has_page: bool,
    /// The operator routes that routes of the program hide.
    pub hidden_paths: Vec<String>,
    /// The setting `dashboard.trace_url`, in which `{trace}` stands for a trace id.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub trace_url: Option<String>,
    /// The setting `dashboard.links`: the dashboards of other applications and partitions.
    pub links: BTreeMap<String, String>,
}

/// Where a member serves HTTP.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaMemberAddress))]
pub struct MemberAddress {
    /// Its name.
    pub name: String,
    /// The address of its HTTP server, if it is known.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub endpoint: Option<String>,
}
