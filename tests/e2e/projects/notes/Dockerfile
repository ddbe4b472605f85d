FROM django
WORKDIR /app
COPY notes.py VERSION ./
EXPOSE 8000
CMD ["gunicorn", "--bind=0.0.0.0:8000", "--preload", "notes:application"]
