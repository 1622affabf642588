//! Tests of the manifests in `docs/examples`, which new users try first. They must parse without
//! problems or warnings, and survive every pure step of the API.

use std::path::Path;
use steersman_kubernetes::{
    Gvk, apply_defaults, carried_fields, check_fields, flatten_lists, missing_fields, strategic_merge, yaml_documents,
};

#[test]
fn examples_are_valid_and_cause_no_warnings() {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/examples");
    let mut seen = 0;
    for entry in std::fs::read_dir(&dir).expect("docs/examples") {
        let path = entry.expect("an entry").path();
        if path.extension().is_none_or(|e| e != "yaml") {
            continue;
        }
        let text = std::fs::read_to_string(&path).expect("a manifest");
        let documents = flatten_lists(yaml_documents(&text).expect("YAML"));
        for mut object in documents {
            let written = object.clone();
            let gvk = Gvk::of(&written);
            let context = format!("{} {}", path.display(), gvk.kind);
            assert_eq!(check_fields(gvk, &object), [], "{context}");
            assert_eq!(missing_fields(gvk, &object), Vec::<String>::new(), "{context}");
            assert_eq!(carried_fields(gvk, &object), Vec::<String>::new(), "{context}");
            apply_defaults(gvk, &mut object);
            assert_eq!(check_fields(gvk, &object), [], "{context} with its defaults");
            assert_eq!(carried_fields(gvk, &object), Vec::<String>::new(), "{context} with its defaults");
            // Applying an unchanged manifest changes nothing, once the defaults in replaced lists
            // are set again.
            let mut again = strategic_merge(gvk, &object, &written).expect("a patch");
            apply_defaults(gvk, &mut again);
            assert_eq!(again, object, "{context}");
            seen += 1;
        }
    }
    assert!(seen > 0, "there are no examples in {}", dir.display());
}
