//! The routes of the dashboard, on whole nodes.
