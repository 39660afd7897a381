//! No test: a package needs a target. Its manifest has its purpose.
