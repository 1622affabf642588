services:
  report:
    command: sh -c 'cat flaky > report'
    depends_on:
      once: {condition: service_started}
      flaky: {condition: service_completed_successfully}
