//! Releases that change a command, an event or an index, and meet the data or the nodes of another release.

mod added_fields;
mod command_versions;
mod downgrades;
mod handler_kinds;
mod ignored_fields;
mod index_names;
mod moved_events;
mod namesakes;
mod renamed_fields;
mod renamed_rejections;
mod renamed_routes;
mod side_by_side;
mod undeclared_changes;
