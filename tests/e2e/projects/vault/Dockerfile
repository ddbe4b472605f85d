FROM django
ARG BUILD_TOKEN
WORKDIR /app
COPY VERSION ./
EXPOSE 8000
CMD ["python3", "-m", "http.server", "8000"]
