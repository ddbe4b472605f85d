FROM django
WORKDIR /app
COPY secure.py VERSION ./
EXPOSE 8000
CMD ["gunicorn", "--bind=0.0.0.0:8000", "--threads=4", "secure:application"]
