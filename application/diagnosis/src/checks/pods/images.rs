//! Images that a node cannot pull.

use crate::facts::observed::Observed;
use crate::facts::{blame, observed};
use crate::finding::{Finding, named};
use crate::messages::{KnownFailure, mentions, recognize};
use crate::near;
use crate::view::View;
use std::collections::BTreeSet;
use std::fmt;
use steersman_domain::compose::PROJECT_LABEL;
use steersman_domain::{ImageReference, Key, Kind, Node, Pod, Str};

const ACCESS_DENIED: &str = "ImageAccessDenied";
const UNREACHABLE: &str = "RegistryUnreachable";
const NOT_FOUND: &str = "ImageNotFound";

/// The remedy for a denied pull of a Compose service, whose file cannot name a pull secret.
const PASS_ON_ACCOUNT: &str = "Check the image's name. If the image is private, run `docker login`, and apply the \
                               Compose file again with --with-registry-auth.";

/// The failures of a pull, in the words of registries and container runtimes. The first one that matches counts.
const PULL_FAILURES: &[KnownFailure] = &[
    KnownFailure {
        phrases: &["no space left", "disk quota exceeded"],
        reason: "NoSpaceForImage",
        cause: "the node does not have enough disk space",
        remedy: "Free up disk space on the node, or enlarge its disk. Run `steer image list` there to see the images.",
    },
    KnownFailure {
        phrases: &["cannot copy it from node"],
        reason: "ImageCopy",
        cause: "another node has the image, but copying it from there fails",
        remedy: "Check the node mentioned in the error, and load or pull the image there again.",
    },
    KnownFailure {
        phrases: &["closed to this pod"],
        reason: "RegistryOnHost",
        cause: "the registry is on the node itself, which this pod is not allowed to reach",
        remedy: "Use a registry on another host. If all pods on the node may use the local registry, add it to \
                 --insecure-registry.",
    },
    KnownFailure {
        phrases: &["signing in failed"],
        reason: ACCESS_DENIED,
        cause: "signing in to the registry failed",
        remedy: "Renew the registry credentials, in imagePullSecrets or with `docker login` on the node. Also check \
                 the image's name.",
    },
    KnownFailure {
        phrases: &["redirected to"],
        reason: UNREACHABLE,
        cause: "the registry redirects downloads to another host, which fails",
        remedy: "Allow the host mentioned in the error in your firewall, proxy and DNS.",
    },
    KnownFailure {
        phrases: &["toomanyrequests", "too many requests", "rate limit"],
        reason: "RegistryRateLimit",
        cause: "the registry is rate-limiting pulls",
        remedy: "Sign in with imagePullSecrets, or use a mirror.",
    },
    KnownFailure {
        phrases: &["unauthorized", "denied", "forbidden", "authentication", "authorization", "credentials"],
        reason: ACCESS_DENIED,
        cause: "the registry denies access, or the repository does not exist",
        remedy: "Check the image's name. If the image is private, list a Secret with the registry credentials in \
                 imagePullSecrets.",
    },
    KnownFailure {
        phrases: &["platform", "no matching manifest"],
        reason: "ImagePlatform",
        cause: "the image is not built for the node's platform",
        remedy: "Build the image for that platform, or select other nodes.",
    },
    KnownFailure {
        phrases: &["x509", "certificate", "http response to https"],
        reason: "RegistryCertificate",
        cause: "the registry's TLS certificate is not trusted",
        remedy: "Give the registry a valid certificate, or make the nodes trust its CA.",
    },
    KnownFailure {
        phrases: &[
            "refused",
            "no such host",
            "timeout",
            "timed out",
            "unreachable",
            "lookup",
            "dial tcp",
            "resolve the",
            "cannot reach",
            "cannot connect",
        ],
        reason: UNREACHABLE,
        cause: "the registry cannot be reached",
        remedy: "Check the image's name, that its registry is running, and that the node can reach it.",
    },
    KnownFailure {
        phrases: &["not found", "notfound", "manifest unknown", "name unknown", "does not exist", "404"],
        reason: NOT_FOUND,
        cause: "the registry does not have it",
        remedy: "Fix the name or tag, or push the image.",
    },
];

/// The image that a container waits for: its own, or that of a volume.
pub(super) struct AwaitedImage {
    pub(super) name: Str,
    /// Follows the name in a sentence, as in ` of its volume data`. Empty for the container's own image.
    pub(super) purpose: String,
    pub(super) policy_field: &'static str,
}

impl AwaitedImage {
    /// Returns the image that the waiting message of a container is about. Only that message tells which one it is.
    pub(super) fn of(container: Observed<'_>, message: &str) -> Self {
        let own = &container.spec.image;
        for (volume, source) in container.pod.spec.image_volumes(container.spec) {
            let is_named = quotes(message, &source.reference) || message.starts_with(&format!("volume {volume:?}"));
            if is_named && source.reference != *own {
                let purpose = format!(" of its volume {volume}");
                return AwaitedImage { name: source.reference, purpose, policy_field: "pullPolicy" };
            }
        }
        AwaitedImage { name: own.clone(), purpose: String::new(), policy_field: "imagePullPolicy" }
    }
}

impl fmt::Display for AwaitedImage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.name, self.purpose)
    }
}

/// Returns whether a message has the name of an image in quotes, as it was written or in full.
fn quotes(message: &str, image: &str) -> bool {
    message.contains(&format!("\"{image}\""))
        || image.parse::<ImageReference>().is_ok_and(|full| message.contains(&format!("\"{full}\"")))
}

/// Explains a container that waits for its image. `message` is from the status of the container.
pub(super) fn failed_pull(view: &View<'_>, container: Observed<'_>, message: &str) -> Finding {
    let image = AwaitedImage::of(container, message);
    let error = pull_error(view, container, message);
    if mentions(error, &["the node has this image"]) {
        let field = image.policy_field;
        let cause = format!("cannot pull the image {image}, and cannot use the node's copy because {field} is Always");
        let remedy = format!(
            "Set {field}: IfNotPresent to use the node's copy, or push the image to a registry that \
             the node can pull from."
        );
        return observed::of_container(view, container, "ImagePullPolicy", &cause).remedy(remedy).evidence(error);
    }
    // The name of the image is left out, since it may itself contain a phrase such as "platform".
    let Some(failure) = recognize(&error.replace(image.name.as_str(), ""), PULL_FAILURES) else {
        let cause = format!("cannot pull the image {image}: {error}");
        let finding = observed::of_container(view, container, "ImagePull", &cause);
        return finding.remedy("Check the image and its registry.");
    };
    if failure.reason == ACCESS_DENIED
        && let Some(missing) = missing_pull_secret(view, container, &image.name)
    {
        return missing.evidence(error);
    }
    let cause = format!("cannot pull the image {image}: {}", failure.cause);
    let is_of_project = container.pod.metadata.labels.contains_key(PROJECT_LABEL);
    let mut remedy =
        if failure.reason == ACCESS_DENIED && is_of_project { PASS_ON_ACCOUNT } else { failure.remedy }.to_owned();
    // The pull of an image that is misspelt, or was only ever loaded, fails in one of these ways.
    if [ACCESS_DENIED, UNREACHABLE, NOT_FOUND].contains(&failure.reason) {
        let question = similar_image(view, container, &image.name).map(|similar| format!("Did you mean {similar}?"));
        remedy = Vec::from_iter([question, Some(remedy), advice_on_lost_images(view)].into_iter().flatten()).join(" ");
    }
    observed::of_container(view, container, failure.reason, &cause).remedy(remedy).evidence(error)
}

/// Returns an image with nearly the same name that runs in the namespace of a container.
fn similar_image<'a>(view: &View<'a>, container: Observed<'_>, image: &str) -> Option<&'a str> {
    let namespace = &container.pod.metadata.namespace;
    let ready = view.all::<Pod>(namespace).into_iter().filter(|pod| pod.is_ready());
    let images = BTreeSet::from_iter(ready.flat_map(|pod| &pod.spec.containers).map(|it| it.image.as_str()));
    view.nearest(namespace, image, &Vec::from_iter(images)).filter(|similar| near::is_typo(image, similar))
}

/// Returns advice if a node cannot supply its images. Nobody but that node knows which ones it has.
fn advice_on_lost_images(view: &View<'_>) -> Option<String> {
    let mut nodes = view.all::<Node>("");
    nodes.retain(|node| !node.is_ready() && node.offers_runtime("container"));
    let place = match nodes.as_slice() {
        [] => return None,
        [node] => format!("node {}, which is not ready", node.metadata.name),
        several => format!("one of the {} nodes that are not ready", several.len()),
    };
    Some(format!("If the image was loaded on {place}, start that node, or load the image on another node."))
}

/// Returns the error of the last pull, without the words that the node has put before it.
fn pull_error<'m>(view: &'m View<'_>, container: Observed<'_>, mut message: &'m str) -> &'m str {
    // While an older kubelet backs off, the status says only that. The error is then in an event.
    if message.starts_with("Back-off")
        && let Some(&event) = observed::warnings_about(view, container, "Failed to pull").first()
    {
        message = &event.message;
    }
    message.rsplit_once("ErrImagePull: ").map_or(message, |(_, error)| error)
}

fn missing_pull_secret(view: &View<'_>, container: Observed<'_>, image: &str) -> Option<Finding> {
    let pod = container.pod;
    let need = format!("{} needs it to pull {image}", named(&view.workload(pod)));
    for name in pod.spec.image_pull_secrets() {
        if let Some(missing) = view.missing(&Key::new(Kind::Secret, &pod.metadata.namespace, &name), &need) {
            return Some(blame::template(view, missing, pod));
        }
    }
    None
}
