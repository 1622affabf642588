//! The shell, in the cluster of [`every_kind`](super::every_kind).

use super::browser::Page;
use super::interaction::check_appearance;
use serde_json::json;
use std::time::Duration;
use steersman_tests::kubectl::Kubectl;
use steersman_tests::process;
use steersman_tests::wait::until;

const TIMEOUT: Duration = Duration::from_secs(60);

async fn wait_for_prompt(page: &mut Page) {
    page.wait_text("Connected.").await;
    page.until("/[#$] +$/.test(document.querySelector('.terminal pre').textContent)").await;
}

pub(crate) async fn check_shell(page: &mut Page, k: &Kubectl) {
    k.wait_for(TIMEOUT, "pod/box", "{.status.phase}", "Running");
    page.navigate("#/pod/default/box").await;
    page.click("Shell").await;

    // With one container it connects at once, and keeps what is typed meanwhile.
    page.until("document.activeElement.matches('.terminal textarea')").await;
    page.type_text("echo early $((2 + 3))\n").await;
    page.wait_text("early 5").await;
    wait_for_prompt(page).await;

    // Keys reach the shell, also those that are shortcuts elsewhere, and its output stays text.
    page.type_text("printf '\\033[31m<b>%s</b>\\033[0m\\n' ü$((6 * 7))").await;
    page.press("m").await;
    page.press("Backspace").await;
    page.press("Enter").await;
    page.wait_text("<b>ü42</b>").await;
    assert_eq!(page.eval("document.querySelector('steer-shell select').value").await, "main");
    check_appearance(page, "shell").await;
    page.type_text("sh -c 'echo runs $((1 + 1)); exec sleep 600'\n").await;
    page.wait_text("runs 2").await;
    page.press_with_control("c").await;
    page.until("/\\^C\\n.*[#$] +$/s.test(document.querySelector('.terminal pre').textContent)").await;
    page.type_text("exit 3\n").await;
    page.wait_text("The shell exited with code 3.").await;

    // Leaving the page ends what runs in the shell.
    page.click("Connect").await;
    wait_for_prompt(page).await;
    let seconds = format!("600.{}", std::process::id());
    let runs = || !process::find_by_args(|args| args == ["sleep", seconds.as_str()]).is_empty();
    page.type_text(&format!("exec sleep {seconds}\n")).await;
    until(TIMEOUT, "the command runs", runs, String::new);
    page.navigate("#/").await;
    until(TIMEOUT, "the command has ended", || !runs(), String::new);
    assert_eq!(page.errors, Vec::<String>::new());
}

/// Writes output to a screen one character at a time, as a slow connection may deliver it.
pub(crate) async fn check_screen(page: &mut Page) {
    for (output, shown) in [
        ("10%\r100%\r\ndone", "100%\ndone"),
        ("abc\x08\x08\x1b[Kx", "ax"),
        ("\x1b]0;title\x07\x1b[1;31mred\x1b[0m\x1b(B\x07", "red"),
        ("a\r\nb\x1b[A\x1b[2Cc", "a  c\nb"),
        ("old\r\n\x1b[H\x1b[2Jnew\tx", "new     x"),
    ] {
        let write = format!(
            "import('/js/screen.js').then(({{Screen}}) => {{ const screen = new Screen(); \
             for (const sign of {}) screen.write(sign); return screen.parts().join('').replace(/ +$/gm, ''); }})",
            json!(output)
        );
        assert_eq!(page.eval(&write).await, shown, "{output:?}");
    }
}
