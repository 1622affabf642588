services:
  mail:
    hostname: ${MAIL_HOST}
