//! The verbs and flags of Docker Compose that `steer compose` lacks, each with the nearest way.

/// The first word of a row lists the verbs.
const VERBS: [(&str, &str); 8] = [
    ("attach", "`steer compose logs -f SERVICE` shows the output, and `steer compose exec SERVICE sh` opens a shell"),
    ("events", "`steer events -n PROJECT --watch` follows the events"),
    (
        "images",
        "`steer compose config --images` lists the project's images, and `steer image list` lists the images on the \
         node",
    ),
    ("push publish", "push the image with the tool that built it, such as `docker push`"),
    ("stats", "`steer top pods -n PROJECT` shows the usage"),
    ("wait", "`steer compose up --exit-code-from SERVICE` waits for a service to exit"),
    ("volumes", "`steer docker volume ls` lists the volumes"),
    ("bridge", "`steer convert` prints the manifests"),
];

/// The first word of a row lists the flags.
const FLAGS: [(&str, &str); 7] = [
    ("--dry-run", "`steer apply -f . --dry-run` shows what would change"),
    ("--always-recreate-deps", "list the dependencies explicitly, with --force-recreate"),
    (
        "--attach --no-attach --attach-dependencies",
        "run `steer compose up -d`, and then `steer compose logs -f SERVICE…`",
    ),
    ("--privileged --cap-add --cap-drop", "set `privileged`, `cap_add` or `cap_drop` in the file"),
    ("--use-aliases", "a `run` container has no network aliases: start the service with `steer compose up -d SERVICE`"),
    ("--until", "add --timestamps, and filter the lines"),
    ("--push", "push the image with the tool that built it, such as `docker push`"),
];

fn find(table: &[(&str, &'static str)], word: &str) -> Option<&'static str> {
    table.iter().find(|(words, _)| words.split(' ').any(|known| known == word)).map(|(_, way)| *way)
}

/// Returns the advice for a verb that only Docker Compose has.
pub fn way_for_verb(verb: &str) -> Option<&'static str> {
    find(&VERBS, verb)
}

/// Returns the advice for a flag that only Docker Compose has.
pub fn way_for_flag(flag: &str) -> Option<&'static str> {
    find(&FLAGS, flag.split('=').next().unwrap_or(flag))
}
