<?php
// A page that logs a warning for a missing parameter, and an exception for an invalid one.
try {
    $day = new DateTimeImmutable($_GET['day'] ?? 'today');
    echo 'ok ', $day->format('Y-m-d'), htmlspecialchars((string) $_GET['title']);
} catch (Exception $error) {
    error_log((string) $error);
    http_response_code(400);
}
