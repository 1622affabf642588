//! Kubernetes documents: YAML, defaults, patches and diffs.

pub use steersman_kubernetes::{
    Difference, Gvk, PatchError, YamlError, apply_defaults, differences, json_patch, merge_patch, strategic_merge,
    to_yaml, yaml_documents,
};

// These names stay reachable for programs written for earlier versions.
#[doc(hidden)]
pub use steersman_kubernetes::{
    DoubledKey, FieldProblem, PatchType, ProblemKind, Written, admission, apply, apply_defaults_over, authentication,
    carried_fields, check, check_fields, complete, custom, duplicate_fields, empty_field_errors, flatten_lists,
    human_duration, k4s, missing_fields, openapi, pair_elements, patch, protobuf, schema, strategic_merge_of,
    strict_errors, table, token_without_account, trim, unsupported_values, yaml_documents_and_doubled_keys,
};
