//! What the nodes of a cluster remember and tell about themselves, for the dashboard and the command line.
//!
//! A server with operator routes starts it, so a node without one does none of this work.
