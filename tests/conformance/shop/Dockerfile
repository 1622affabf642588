FROM psql:15
COPY app /app
