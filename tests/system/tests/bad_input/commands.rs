//! Commands of other tools.

use crate::steer_fails;
use std::path::Path;

#[test]
fn commands_of_other_tools_name_their_counterpart() {
    for (line, advice) in [
        ("create deployment web --image nginx", "kubectl --context steersman create"),
        ("edit deploy/web", "steer kubeconfig --merge"),
        ("drain first", "kubectl --context steersman drain"),
        ("config use-context prod", "kubectl --context steersman config use-context"),
        ("status", "`steer why`"),
        ("aply", "'apply'"),
    ] {
        let words: Vec<&str> = line.split(' ').collect();
        assert_eq!(steer_fails(Path::new("/nowhere"), &words, &[advice]).status, Some(2), "{line}");
    }
}
