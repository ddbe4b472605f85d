FROM php
COPY index.php VERSION /app/
